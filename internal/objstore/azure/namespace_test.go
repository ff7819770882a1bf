package azure_test

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
)

// hierarchy answers List Blobs as the service's reference describes it for an account with a
// hierarchical namespace: directories are entries, "/" sorts lowest, and a prefix below a file is an
// error, whose status the reference does not name.
type hierarchy struct {
	keys             []string
	pageSize         int
	ignoresStartFrom bool
	belowFile        int // that status; 0 means 400
	requests         atomic.Int64
}

func comparePaths(a, b string) int {
	return strings.Compare(strings.ReplaceAll(a, "/", "\x00"), strings.ReplaceAll(b, "/", "\x00"))
}

func (h *hierarchy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h.requests.Add(1)
	q := r.URL.Query()
	kinds := map[string]string{}
	for _, key := range h.keys {
		if strings.HasPrefix(q.Get("prefix"), key+"/") {
			errorHandler(cmp.Or(h.belowFile, 400), "Unspecified")(w, r)
			return
		}
		kinds[key] = "file"
		for i := range key {
			if key[i] == '/' {
				kinds[key[:i]] = "directory"
			}
		}
	}
	var entries []string
	for _, name := range slices.SortedFunc(maps.Keys(kinds), comparePaths) {
		rest, ok := strings.CutPrefix(name, q.Get("prefix"))
		switch {
		case !ok || (q.Has("delimiter") && strings.Contains(rest, "/")):
		case !h.ignoresStartFrom && comparePaths(name, q.Get("startFrom")) < 0:
		case q.Has("delimiter") && kinds[name] == "directory":
			entries = append(entries, "<BlobPrefix><Name>"+name+"/</Name></BlobPrefix>")
		default:
			entries = append(entries, fmt.Sprintf(
				"<Blob><Name>%s</Name><Properties><ResourceType>%s</ResourceType></Properties></Blob>", name, kinds[name]))
		}
	}
	from, _ := strconv.Atoi(q.Get("marker")) // 0 without a marker
	entries, next := entries[from:], ""
	if len(entries) > h.pageSize {
		entries, next = entries[:h.pageSize], strconv.Itoa(from+h.pageSize)
	}
	fmt.Fprintf(w, "<EnumerationResults><Blobs>%s</Blobs><NextMarker>%s</NextMarker></EnumerationResults>",
		strings.Join(entries, ""), next)
}

// check lists to the end with a new Store, which knows nothing about the namespace yet.
func (h *hierarchy) check(t *testing.T, prefix, after string) {
	t.Helper()
	server := httptest.NewServer(h)
	defer server.Close()
	s := open(t, location.Azure{Account: "account", Container: "container", AccountKey: "a2V5", Endpoint: server.URL})

	// The refusal of a store's very first listing is an error, because the namespace is unknown.
	if slices.ContainsFunc(h.keys, func(key string) bool { return strings.HasPrefix(prefix, key+"/") }) {
		if _, err := s.List(t.Context(), "", "", objstore.ListOptions{}); err != nil {
			t.Fatal(err)
		}
	}

	want := slices.DeleteFunc(slices.Sorted(slices.Values(h.keys)), func(key string) bool {
		return key <= after || !strings.HasPrefix(key, prefix)
	})
	var got []string
	for from := after; ; from = got[len(got)-1] {
		page, err := objstore.NextPage(t.Context(), s, prefix, from, objstore.ListOptions{})
		if err != nil || len(page.Objects) > objstore.PageSize {
			t.Fatalf("%d objects, %v", len(page.Objects), err)
		}
		for _, o := range page.Objects {
			got = append(got, o.Key)
		}
		if !page.More {
			break
		}
	}
	if !slices.Equal(got, want) {
		t.Fatalf("prefix %q, after %q, pages of %d:\n got %q\nwant %q", prefix, after, h.pageSize, got, want)
	}
}

func TestHierarchicalNamespace(t *testing.T) {
	keys := []string{"p/orders/1", "p/orders/2", "p/orders-2/1", "p/orders-2/2", "p/orders.txt", "p/orders0/1", "q/1"}
	for pageSize := 1; pageSize <= 12; pageSize++ {
		for _, after := range append([]string{"", "p/orders-20", "p/orders0", "p/orders.u"}, keys...) {
			(&hierarchy{keys: keys, pageSize: pageSize}).check(t, "p/", after)
		}
	}
}

func TestHierarchicalNamespaceRandom(t *testing.T) {
	for seed := range uint64(60) {
		random := rand.New(rand.NewPCG(seed, 0))
		path := func() string {
			names := []string{"a", "a-", "a-a", "a-a.b", "a.b", "a b", "a0", "-a", "b"}
			parts := make([]string, 1+random.IntN(3))
			for i := range parts {
				parts[i] = names[random.IntN(len(names))]
			}
			return strings.Join(parts, "/")
		}
		h := &hierarchy{pageSize: 1 + random.IntN(12), ignoresStartFrom: seed%5 == 0}
		for range 30 {
			key := path()
			if !slices.ContainsFunc(h.keys, func(other string) bool {
				return strings.HasPrefix(other+"/", key+"/") || strings.HasPrefix(key, other+"/")
			}) {
				h.keys = append(h.keys, key)
			}
		}
		h.check(t, "", "")
		prefix := path()
		h.check(t, prefix[:random.IntN(min(4, len(prefix)+1))], path())
	}
}

// A listing that has passed a large sibling does not page through it again, and merged pages keep to
// the page size.
func TestHierarchicalNamespaceLargeSibling(t *testing.T) {
	h := &hierarchy{keys: []string{"orders/1", "orders/2", "payments/1"}, pageSize: 10}
	for i := range objstore.PageSize - 1 {
		h.keys = append(h.keys, fmt.Sprintf("orders-2/%04d", i))
	}
	h.check(t, "", "orders/1")
	if n := h.requests.Load(); n > 5 {
		t.Errorf("%d requests for two keys", n)
	}
	h.pageSize = 2 * objstore.PageSize
	h.check(t, "", "")
}

func TestPageEndsNextToFile(t *testing.T) {
	keys := []string{"v/.tierfs/manifest", "v/.tierfs/manifest-1", "v/.tierfs/manifest-2", "v/.tierfs/owner", "v/t-0/1"}
	for _, status := range []int{400, 404, 409, 500} {
		for pageSize := 1; pageSize <= 8; pageSize++ {
			h := &hierarchy{keys: keys, pageSize: pageSize, belowFile: status}
			h.check(t, "v/", "")
			h.check(t, "v/", "v/.tierfs/manifest-1")
			h.check(t, "v/.tierfs/manifest/a/", "")
		}
	}
}

// The refused listing of a directory is an error, and not an empty page.
func TestRefusedDirectory(t *testing.T) {
	h := &hierarchy{keys: []string{"v/a/1", "v/a-1"}, pageSize: 10}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("prefix") == "v/a/" {
			errorHandler(400, "Unspecified")(w, r)
			return
		}
		h.ServeHTTP(w, r)
	}))
	defer server.Close()

	s := open(t, location.Azure{Account: "account", Container: "container", AccountKey: "a2V5", Endpoint: server.URL})
	_, err := s.List(t.Context(), "v/", "v/a-1", objstore.ListOptions{})
	checkLine(t, err, "400 Unspecified")
}
