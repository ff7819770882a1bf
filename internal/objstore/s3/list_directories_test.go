package s3_test

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/s3"
)

// seaweed lists keys as SeaweedFS 4.18 was observed to. `make test-stores` runs the real server.
type seaweed struct {
	server    string   // the header Server
	versioned bool     // an object sorts as if its name ended in ".versions"
	keys      []string // a key that contains "deleted" is a delete marker
	maxKeys   int      // lowers the request's max-keys, unless it is 0
	failing   string   // requests for this prefix fail
	sent      atomic.Int64
}

// position returns a string that sorts as the server orders a key or a subdirectory.
func (s *seaweed) position(key string) string {
	if s.versioned && !strings.HasSuffix(key, "/") {
		key += ".versions"
	}
	return strings.ReplaceAll(key, "/", "\x00")
}

// names returns the keys and subdirectories that a request selects, in the server's order.
func (s *seaweed) names(prefix, after string, delimited bool) (names []string) {
	after = strings.ReplaceAll(after, "/", "\x00")
	for _, key := range s.keys {
		rest, ok := strings.CutPrefix(key, prefix)
		name, _, nested := strings.Cut(rest, "/")
		if delimited && nested {
			key = prefix + name + "/"
		}
		if ok && s.position(key) > after {
			names = append(names, key)
		}
	}
	slices.SortFunc(names, func(a, b string) int { return strings.Compare(s.position(a), s.position(b)) })
	return slices.Compact(names)
}

func (s *seaweed) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	w.Header().Set("Server", s.server)
	if s.failing != "" && q.Get("prefix") == s.failing {
		errorHandler(500, "InternalError")(w, r)
		return
	}
	limit, _ := strconv.Atoi(q.Get("max-keys"))
	limit = cmp.Or(s.maxKeys, limit)
	names := s.names(q.Get("prefix"), cmp.Or(q.Get("continuation-token"), q.Get("start-after")), q.Has("delimiter"))
	type named struct{ Key, Prefix string }
	var out struct {
		XMLName                  struct{} `xml:"ListBucketResult"`
		IsTruncated              bool
		NextContinuationToken    string
		Contents, CommonPrefixes []named
	}
	for _, name := range names[:min(len(names), int(uint16(limit+2)))] { // delete markers count against this limit
		if len(out.Contents)+len(out.CommonPrefixes) == limit {
			out.IsTruncated = true
			break
		}
		out.NextContinuationToken = strings.ReplaceAll(s.position(name), "\x00", "/")
		if strings.HasSuffix(name, "/") {
			out.CommonPrefixes = append(out.CommonPrefixes, named{Prefix: name})
		} else if !strings.Contains(name, "deleted") {
			out.Contents = append(out.Contents, named{Key: name})
		}
	}
	s.sent.Add(int64(len(out.Contents) + len(out.CommonPrefixes)))
	_ = xml.NewEncoder(w).Encode(out) // the client may be gone
}

func (s *seaweed) open(t *testing.T) *s3.Store {
	srv := httptest.NewServer(s)
	t.Cleanup(srv.Close)
	return open(t, location.S3{Bucket: "b", Endpoint: srv.URL, AccessKey: "a", SecretKey: "s"})
}

// expectListing pages through a listing, and compares it with the keys in byte order.
func (s *seaweed) expectListing(t *testing.T, store objstore.Store, prefix, after string) {
	t.Helper()
	want := slices.DeleteFunc(slices.Sorted(slices.Values(s.keys)), func(key string) bool {
		return key <= after || !strings.HasPrefix(key, prefix) || strings.Contains(key, "deleted")
	})
	var got []string
	for last, more := after, true; more; {
		page, err := objstore.NextPage(t.Context(), store, prefix, last, objstore.ListOptions{})
		if err != nil || len(page.Objects) > objstore.PageSize {
			t.Fatalf("prefix %q after %q: %d objects, %v", prefix, last, len(page.Objects), err)
		}
		for _, o := range page.Objects {
			got, last = append(got, o.Key), o.Key
		}
		more = page.More
	}
	if !slices.Equal(got, want) {
		t.Fatalf("prefix %q after %q: got %d keys, want %d:\n%.300q\n%.300q", prefix, after, len(got), len(want), fmt.Sprint(got), fmt.Sprint(want))
	}
}

func numbered(format string, n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprintf(format, i))
	}
	return keys
}

const seaweedServer = "SeaweedFS 30GB 4.18"

var misordered = []string{
	"v/.tierfs/manifest", "v/.tierfs/manifest-1", "v/.tierfs/manifest-2", "v/owner", "v/txn-1/i/0.log", "v/txn-1/i/0.side",
	"v/txn-1-0/i/0.log", "v/txn-1.x-0/i/0.log", "v/txn-10/i/0.log", "v-2/owner", "v0",
}

// SeaweedFS is listed in byte order from any position, also if a directory takes several responses.
func TestListSeaweedFSFromAnyPosition(t *testing.T) {
	for _, s := range []*seaweed{{}, {versioned: true}, {versioned: true, maxKeys: 2}} {
		s.server, s.keys = seaweedServer, misordered
		store := s.open(t)
		for _, prefix := range []string{"", "v/", "v/txn-1", "v/.tierfs/manifest"} {
			for _, after := range append([]string{"", "v/", "v/txn-1/", "v/txn-1-00", "v/txn-10", "w/x"}, misordered...) {
				s.expectListing(t, store, prefix, after)
			}
		}
	}
}

// These listings omit keys although each response is in ascending order.
func TestListSeaweedFSOmitsNothing(t *testing.T) {
	for name, keys := range map[string][]string{
		"a sibling after a full page":  append(numbered("v/txn-1/%04d", 1000), "v/txn-1-0/a"),
		"a manifest after a full page": append(numbered("v/manifest-%04d", 1000), "v/manifest"),
		"delete markers":               append(numbered("v/deleted-%04d", 1100), "v/live"),
	} {
		t.Run(name, func(t *testing.T) {
			s := &seaweed{server: seaweedServer, versioned: true, keys: keys}
			s.expectListing(t, s.open(t), "v/", "")
		})
	}
}

// A page reads the directories that it needs, and not the whole bucket.
func TestListSeaweedFSReadsOnePage(t *testing.T) {
	s := &seaweed{server: seaweedServer}
	for _, dir := range numbered("v/t-%02d/", 40) {
		s.keys = append(s.keys, numbered(dir+"%03d", 200)...)
	}
	page, err := s.open(t).List(t.Context(), "v/", "v/t-10/100", objstore.ListOptions{})
	if err != nil || len(page.Objects) != objstore.PageSize || !page.More || s.sent.Load() > 3*objstore.PageSize {
		t.Errorf("%d objects of %d sent, more %v, %v", len(page.Objects), s.sent.Load(), page.More, err)
	}
}

// overdue is a context whose deadline has passed, and that never ends.
type overdue struct{ context.Context }

func (overdue) Deadline() (time.Time, bool) { return time.Unix(1, 0), true }

// overdueLister lists with no time left, in a context that never ends.
type overdueLister struct {
	objstore.Store
	deadline bool // the context has a deadline
	pages    int
}

func (h *overdueLister) List(ctx context.Context, prefix, after string, opts objstore.ListOptions) (objstore.Page, error) {
	h.pages++
	ctx = context.WithoutCancel(ctx)
	if h.deadline {
		ctx = overdue{ctx}
	}
	return h.Store.List(ctx, prefix, after, opts)
}

// A slow store yields short pages instead of a timeout, by the caller's deadline or WithDeadline's.
func TestListSeaweedFSEndsPagesEarly(t *testing.T) {
	s := &seaweed{server: seaweedServer, keys: numbered("v/t-%02d/i/0.log", 30)}
	for deadline, timeout := range map[bool]time.Duration{true: time.Hour, false: time.Nanosecond} {
		store := &overdueLister{Store: s.open(t), deadline: deadline}
		s.expectListing(t, objstore.WithDeadline(store, objstore.DeadlineOptions{Request: timeout}), "v/", "")
		if store.pages < 2 {
			t.Errorf("%d pages with a timeout of %v", store.pages, timeout)
		}
	}
}

// rclone orders objects by age, and responds to a ranged GET with 200.
func TestRclone(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Amz-Request-Id", "ABC")
		w.Header().Set("X-Amz-Id-2", "QUJDQUJDQUJDQUJD")
		if r.URL.Query().Has("list-type") {
			fmt.Fprint(w, "<ListBucketResult><Contents><Key>old</Key></Contents><Contents><Key>new</Key></Contents></ListBucketResult>")
			return
		}
		w.Header().Set("Content-Range", "bytes 2-4/10")
		fmt.Fprint(w, "234")
	}))
	t.Cleanup(srv.Close)
	store := open(t, location.S3{Bucket: "b", Endpoint: srv.URL, AccessKey: "a", SecretKey: "s"})
	(&seaweed{keys: []string{"old", "new"}}).expectListing(t, store, "", "")
	body, err := store.GetRange(t.Context(), "old", 2, 3)
	if err != nil {
		t.Fatal(err)
	}
	body.Close()
	if _, err := store.GetRange(t.Context(), "old", 3, 3); err == nil {
		t.Error("a response with another range was accepted")
	}
}

func TestListSeaweedFSFailsWithOneDirectory(t *testing.T) {
	s := &seaweed{server: seaweedServer, keys: misordered, failing: "v/txn-1-0/i/"}
	page, err := s.open(t).List(t.Context(), "v/", "", objstore.ListOptions{})
	if !errors.Is(err, objstore.ErrTransient) || len(page.Objects) > 0 {
		t.Errorf("%d objects, %v", len(page.Objects), err)
	}
}

// An unknown store fails even if the misplaced keys are not among the requested ones.
func TestListRefusesAnotherOrder(t *testing.T) {
	store := (&seaweed{server: "nginx", keys: misordered}).open(t)
	for _, after := range []string{"", "v/txn-1/i/0.log"} {
		_, err := store.List(t.Context(), "v/", after, objstore.ListOptions{})
		if !errors.Is(err, objstore.ErrUnsupported) || !strings.Contains(err.Error(), "header Server") {
			t.Errorf("after %q: %v", after, err)
		}
	}
}
