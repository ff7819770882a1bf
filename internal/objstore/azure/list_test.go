package azure_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/azure/azuretest"
	"github.com/tierfs/tierfs/internal/objstore/proxytest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// listing answers with a page of a listing; directory is an item of an account with
// a hierarchical namespace.
func listing(next string, keys ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		var b strings.Builder
		for _, k := range keys {
			kind := ""
			if before, ok := strings.CutSuffix(k, "/"); ok {
				k, kind = before, "directory"
			}
			fmt.Fprintf(&b, "<Blob><Name>%s</Name><Properties><Content-Length>1</Content-Length><ResourceType>%s</ResourceType></Properties></Blob>", k, kind)
		}
		fmt.Fprintf(w, `<?xml version="1.0"?><EnumerationResults ServiceEndpoint="x" ContainerName="c"><Blobs>%s</Blobs><NextMarker>%s</NextMarker></EnumerationResults>`, b.String(), next)
	}
}

// listFaults checks that keys that the service should not have returned are dropped, and that an
// invalid response is not mistaken for an empty listing.
func listFaults(t *testing.T, srv *azuretest.Server) {
	p := proxytest.Start(t, srv.Origin)
	s := through(t, p, srv)
	text := func(s string) http.HandlerFunc { return proxytest.Respond(200, "", len(s), []byte(s)) }
	for _, c := range []struct {
		name  string
		fault http.HandlerFunc
		keys  string // joined
		want  error
	}{
		{"more_than_asked", listing("", "a/1", "a/2", "a/3", "b/1"), "a/2 a/3", nil},
		{"directories", listing("", "a/", "a/2/", "a/2/x", "a/3"), "a/2/x a/3", nil},
		{"not_ascending", listing("", "a/3", "a/2"), "", objstore.ErrUnsupported},
		{"twice", listing("", "a/2", "a/2"), "", objstore.ErrUnsupported},
		{"empty_body", text(""), "", objstore.ErrConfig},
		{"web_site", text("<html>welcome</html>"), "", objstore.ErrConfig},
		{"no_xml", text("welcome"), "", objstore.ErrConfig},
		{"no_blobs", text(`<EnumerationResults ServiceEndpoint="x" ContainerName="c"></EnumerationResults>`), "", objstore.ErrConfig},
		{"error_document", text(`<?xml version="1.0"?><Error><Code>InternalError</Code></Error>`), "", objstore.ErrConfig},
		{"truncated", proxytest.Respond(200, "", 1000, []byte("<EnumerationResults>")), "", objstore.ErrTransient},
	} {
		t.Run(c.name, func(t *testing.T) {
			p.SetFault(proxytest.Always("GET", c.fault))
			page, err := s.List(t.Context(), "a/", "a/1", objstore.ListOptions{})
			wantErr(t, err, c.want)
			var keys []string
			for _, o := range page.Objects {
				keys = append(keys, o.Key)
			}
			if got := strings.Join(keys, " "); got != c.keys || page.More {
				t.Errorf("%q, more %v", got, page.More)
			}
		})
	}
}

// listFrom checks that a listing starts at the requested key without redundant requests, and keeps
// paging if an old service starts elsewhere.
func listFrom(t *testing.T, srv *azuretest.Server) {
	p := proxytest.Start(t, srv.Origin)
	s := through(t, p, srv)
	queries := make(chan string, 10)
	p.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
		q := r.URL.Query()
		queries <- fmt.Sprintf("%s|%s|%s", q.Get("prefix"), q.Get("startFrom"), q.Get("marker"))
		switch q.Get("marker") {
		case "":
			listing("m1", "a/1", "a/2")(w, r)
		case "m1":
			listing("m2")(w, r)
		default:
			listing("m3", "a/3", "a/4")(w, r)
		}
		return true
	})
	for _, c := range []struct {
		prefix, after, keys, asked string
	}{
		{"a/", "a/2", "a/3 a/4", "a/|a/2| a/|a/2|m1 a/|a/2|m2"},
		{"a/", "a", "a/1 a/2", "a/||"},
		{"a/", "b", "", ""},
		{"", "a/1", "a/2", "|a/1|"},
	} {
		page, err := s.List(t.Context(), c.prefix, c.after, objstore.ListOptions{})
		if err != nil {
			t.Fatal(err)
		}
		var keys, requested []string
		for _, o := range page.Objects {
			keys = append(keys, o.Key)
		}
		for len(queries) > 0 {
			requested = append(requested, <-queries)
		}
		if strings.Join(keys, " ") != c.keys || strings.Join(requested, " ") != c.asked || page.More != (c.keys != "") {
			t.Errorf("list %q after %q: %q, more %v, requested %q", c.prefix, c.after, keys, page.More, requested)
		}
	}
}

// deleteTogether checks that deletes run concurrently. Sequential deletes of many keys would never
// finish within one attempt.
func deleteTogether(t *testing.T, srv *azuretest.Server) {
	p := proxytest.Start(t, srv.Origin)
	s := through(t, p, srv)
	var inside atomic.Int64
	together := make(chan struct{})
	p.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
		if inside.Add(1) == 4 {
			close(together)
		}
		select {
		case <-together:
			w.WriteHeader(http.StatusAccepted)
		case <-r.Context().Done():
		}
		return true
	})
	ctx, cancel := context.WithTimeout(t.Context(), wait.Timeout())
	defer cancel()
	if err := s.Delete(ctx, "a", "b", "c", "d", "e"); err != nil {
		t.Fatal(err)
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.Delete(canceled, "a", "b"); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

// deleteKept checks that a failed delete is an error, and that a missing object is not.
func deleteKept(t *testing.T, srv *azuretest.Server) {
	p := proxytest.Start(t, srv.Origin)
	s := through(t, p, srv)
	for code, want := range map[string]string{
		"BlobImmutableDueToPolicy": "immutability policy", "SnapshotsPresent": "snapshots", "ContainerNotFound": "store.azure.container",
	} {
		p.SetFault(proxytest.Once("DELETE", errorHandler(409, code)))
		checkLine(t, s.Delete(t.Context(), "a"), want, code, "said by the test. (request 7)")
	}
	p.SetFault(proxytest.Always("DELETE", errorHandler(404, "BlobNotFound")))
	wantErr(t, s.Delete(t.Context(), "a", "b"), nil)
}
