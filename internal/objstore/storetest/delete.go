package storetest

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

var deleteCases = []testCase{
	{"delete_one", func(t *testing.T, s objstore.Store) {
		mustPut(t, s, "d/k", data(1, 10))
		mustPut(t, s, "d/l", data(2, 10))
		if err := s.Delete(t.Context(), "d/k"); err != nil {
			t.Fatal(err)
		}
		wantMissing(t, s, "d/k")
		wantRange(t, s, "d/l", 0, data(2, 10))
	}},
	{"delete_missing", func(t *testing.T, s objstore.Store) {
		mustPut(t, s, "d/k", data(1, 10))
		for _, keys := range [][]string{{"x"}, {"e/x"}, {"d/x", "y"}, {"d/k/x"}, {"d/k", "d/x", "d/k"}, {"d/k"}} {
			if err := s.Delete(t.Context(), keys...); err != nil {
				t.Fatalf("delete %q: %v", keys, err)
			}
		}
		wantMissing(t, s, "d/k")
	}},
	{"delete_nothing", func(t *testing.T, s objstore.Store) {
		mustPut(t, s, "k", nil)
		if err := s.Delete(t.Context()); err != nil {
			t.Fatal(err)
		}
		if keys := list(t, s, ""); len(keys) != 1 {
			t.Fatalf("%q", keys)
		}
	}},
	{"delete_bad_key", func(t *testing.T, s objstore.Store) {
		mustPut(t, s, "d/k", nil)
		for _, key := range []string{"", "d/", "../d/k", "d//k"} {
			wantErr(t, "delete "+key, s.Delete(t.Context(), "d/k", key), objstore.ErrInvalid)
		}
		if keys := list(t, s, ""); len(keys) != 1 {
			t.Fatalf("something was deleted: %q", keys)
		}
	}},
	{"delete_during_puts", deleteDuringPuts},
	{"delete_keeps_neighbours", func(t *testing.T, s objstore.Store) {
		keep := []string{"d/k.index", "d/kk", "d/j", "d2/k", "dd/k/x"}
		for _, key := range append([]string{"d/k"}, keep...) {
			mustPut(t, s, key, nil)
		}
		if err := s.Delete(t.Context(), "d/k"); err != nil {
			t.Fatal(err)
		}
		slices.Sort(keep)
		if got := list(t, s, ""); !slices.Equal(got, keep) {
			t.Fatalf("left: %q", got)
		}
	}},
	{"delete_the_same_at_once", func(t *testing.T, s objstore.Store) {
		var keys []string
		for i := range 20 {
			keys = append(keys, fmt.Sprintf("d/%d", i))
			mustPut(t, s, keys[i], nil)
		}
		// a store may return a retryable error
		retrying := objstore.WithRetry(s, objstore.RetryOptions{Base: time.Millisecond})
		var wg sync.WaitGroup
		for i := range 4 {
			wg.Go(func() {
				if err := retrying.Delete(t.Context(), keys[i:i+16]...); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if got := list(t, s, ""); !slices.Equal(got, keys[19:]) {
			t.Fatalf("left: %q", got)
		}
	}},
	{"1010_keys", manyKeys},
}

// manyKeys uses more keys than fit in one listing page or one delete request.
func manyKeys(t *testing.T, s objstore.Store) {
	keys := make([]string, 1010)
	for i := range keys {
		keys[i] = fmt.Sprintf("p/%d/%04d", i*3/len(keys), i)
	}
	var wg sync.WaitGroup
	for w := range 8 {
		wg.Go(func() {
			for i := w; i < len(keys); i += 8 {
				if _, err := s.Put(t.Context(), keys[i], objstore.BytesBody(nil), absent); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	t.Run("list_first_page", func(t *testing.T) {
		page, err := s.List(t.Context(), "p/", "", objstore.ListOptions{})
		if err != nil || len(page.Objects) != objstore.PageSize || !page.More {
			t.Fatalf("%d objects, more %v, %v", len(page.Objects), page.More, err)
		}
	})
	t.Run("list_all_pages", func(t *testing.T) {
		if got := list(t, s, ""); !slices.Equal(got, keys) {
			t.Errorf("%d keys listed, %d there", len(got), len(keys))
		}
	})
	t.Run("list_from_the_middle", func(t *testing.T) {
		for _, from := range []int{10, 999, 1000, 1009, 1010} {
			page, err := s.List(t.Context(), "p/", keys[from-1], objstore.ListOptions{})
			endsEarly := len(page.Objects) == 0 && from < len(keys)
			if err != nil || endsEarly || page.More != (from+len(page.Objects) < len(keys)) {
				t.Errorf("after %d keys: %d objects, more %v, %v", from, len(page.Objects), page.More, err)
			}
			for i, o := range page.Objects {
				if o.Key != keys[from+i] {
					t.Fatalf("after %d keys: %q in place of %q", from, o.Key, keys[from+i])
				}
			}
		}
	})
	t.Run("delete_1005", func(t *testing.T) {
		if err := s.Delete(t.Context(), keys[:1005]...); err != nil {
			t.Fatal(err)
		}
		if got := list(t, s, "p/"); !slices.Equal(got, keys[1005:]) {
			t.Fatalf("%d keys are left of 5", len(got))
		}
	})
	t.Run("delete_1010_mostly_missing", func(t *testing.T) {
		if err := s.Delete(t.Context(), keys...); err != nil {
			t.Fatal(err)
		}
		if got := list(t, s, ""); len(got) > 0 {
			t.Fatalf("left: %q", got)
		}
	})
}

// deleteDuringPuts checks that callers do not notice when a backend concurrently creates and
// removes directories. The store may return retryable errors.
func deleteDuringPuts(t *testing.T, s objstore.Store) {
	s = objstore.WithRetry(s, objstore.RetryOptions{Base: time.Millisecond})
	var wg sync.WaitGroup
	for w := range 8 {
		wg.Go(func() {
			key := fmt.Sprintf("a/b/c/k%d", w)
			for i := range 15 {
				_, err := s.Put(t.Context(), key, objstore.BytesBody(data(i, 10)), objstore.PutOptions{IfAbsent: i%2 == 0})
				if err != nil {
					t.Errorf("put: %v", err)
					return
				}
				if _, err := s.Head(t.Context(), key); err != nil {
					t.Errorf("head: %v", err)
				}
				if err := s.Delete(t.Context(), key); err != nil {
					t.Errorf("delete: %v", err)
				}
			}
		})
	}
	wg.Wait()
	if keys := list(t, s, ""); len(keys) > 0 {
		t.Fatalf("%q", keys)
	}
}

var listCases = []testCase{
	{"list_nothing", func(t *testing.T, s objstore.Store) {
		for _, prefix := range []string{"", "a", "a/", "a/b/c"} {
			page, err := s.List(t.Context(), prefix, "", objstore.ListOptions{})
			if err != nil || len(page.Objects) != 0 || page.More {
				t.Fatalf("list %q: %+v, %v", prefix, page, err)
			}
		}
	}},
	{"list_fields", func(t *testing.T, s objstore.Store) {
		mustPut(t, s, "d/k", data(1, 777))
		page, err := s.List(t.Context(), "", "", objstore.ListOptions{})
		if err != nil || len(page.Objects) != 1 || page.More {
			t.Fatalf("%+v, %v", page, err)
		}
		if o := page.Objects[0]; o.Key != "d/k" || o.Size != 777 || o.Modified.IsZero() {
			t.Fatalf("%+v", o)
		}
	}},
	{"list_order", func(t *testing.T, s objstore.Store) {
		keys := orderKeys()
		for _, key := range keys {
			mustPut(t, s, key, nil)
		}
		slices.Sort(keys)
		if got := list(t, s, ""); !slices.Equal(got, keys) {
			t.Fatalf("got  %q\nwant %q", got, keys)
		}
	}},
	{"list_with_a_delimiter", func(t *testing.T, s objstore.Store) {
		for _, key := range []string{"p/a-1/x", "p/a/x/y", "p/a/z", "p/a0", "p/b/x", "q/c/x"} {
			if _, err := s.Put(t.Context(), key, objstore.BytesBody([]byte("x")), objstore.PutOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		for prefix, want := range map[string][]string{"p/": {"a-1/", "a/", "a0", "b/"}, "": {"p/", "q/"}, "none/": nil} {
			page, err := objstore.NextPage(t.Context(), s, prefix, "", objstore.ListOptions{Delimited: true})
			var names []string
			for _, o := range page.Objects {
				names = append(names, strings.SplitAfter(o.Key[len(prefix):], "/")[0])
			}
			if err != nil || page.More || !slices.Equal(slices.Compact(names), want) {
				t.Errorf("list %q: %+v, %v", prefix, page, err)
			}
		}
	}},
	{"list_after_is_exclusive", func(t *testing.T, s objstore.Store) {
		keys := orderKeys()
		for _, key := range keys {
			mustPut(t, s, key, nil)
		}
		slices.Sort(keys)
		afters := append([]string{"a/", "a/x", "a/x/", "a/x/zz", "a/y", "b", "zzz", "!"}, keys...)
		for _, after := range afters {
			checkList(t, s, keys, "", after)
			checkList(t, s, keys, "a/", after)
			checkList(t, s, keys, "a/x", after)
		}
	}},
	{"list_prefixes_of_prefixes", func(t *testing.T, s objstore.Store) {
		keys := []string{"t-1/a", "t-1/b/c", "t-10/a", "t-10/b", "t-1.x", "t-11", "t/1", "t-1/b-/d"}
		for _, key := range keys {
			mustPut(t, s, key, nil)
		}
		slices.Sort(keys)
		for _, prefix := range []string{"t", "t-", "t-1", "t-1/", "t-10", "t-10/", "t-1/b", "t-1/b/", "t-1/b/c", "t-1/b/cc", "t-1/a/", "t/", "u", "t-2/"} {
			checkList(t, s, keys, prefix, "")
		}
	}},
	{"list_after_unusual_characters", func(t *testing.T, s objstore.Store) {
		keys := []string{"a b", "a%20b", "a&b", "a+b", "a/b c/d", "a<b", `a"b`, "a?b", "a#b", "a=b", "aü/1", "a日本/1", "a🙂", "a~"}
		for _, key := range keys {
			mustPut(t, s, key, nil)
		}
		slices.Sort(keys)
		for _, after := range keys {
			checkList(t, s, keys, "", after)
			checkList(t, s, keys, "a", after)
		}
	}},
	{"list_hides_unfinished", listHidesUnfinished},
}

// orderKeys returns keys whose order in a directory walk differs from their byte order.
func orderKeys() []string {
	return []string{
		"a-b", "a.b", "a/x/1", "a/x/2", "a/x-1", "a/x.1", "a/x0", "a/x!", "a0", "a ", "A", "Z/z", "b/1", "b-/1", "b!/1", "b0/1", "~", "é/1", "é-", "0",
	}
}

func checkList(t *testing.T, s objstore.Store, keys []string, prefix, after string) {
	t.Helper()
	var want []string
	for _, key := range keys {
		if key > after && strings.HasPrefix(key, prefix) {
			want = append(want, key)
		}
	}
	page, err := s.List(t.Context(), prefix, after, objstore.ListOptions{})
	if err != nil {
		t.Fatalf("list %q after %q: %v", prefix, after, err)
	}
	var got []string
	for _, o := range page.Objects {
		got = append(got, o.Key)
	}
	if !slices.Equal(got, want) {
		t.Errorf("list %q after %q:\ngot  %q\nwant %q", prefix, after, got, want)
	}
}

// listHidesUnfinished checks that an object is invisible while its body is half sent.
func listHidesUnfinished(t *testing.T, s objstore.Store) {
	const size = 3 << 20
	half, finish := make(chan struct{}), make(chan struct{})
	var once sync.Once
	src := readerAt(func(b []byte, off int64) (int, error) {
		if off > size/2 {
			once.Do(func() { close(half); <-finish })
		}
		return pattern(1).ReadAt(b, off)
	})
	body := source(t, size, src)
	done := make(chan error, 1)
	go func() { done <- ErrOf(s.Put(t.Context(), "d/k", body, objstore.PutOptions{})) }()
	select {
	case <-half:
	case err := <-done:
		t.Fatalf("put ended before its body did: %v", err)
	}
	keys := list(t, s, "")
	_, headErr := s.Head(t.Context(), "d/k")
	close(finish)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if len(keys) > 0 {
		t.Fatalf("listed while unfinished: %q", keys)
	}
	wantErr(t, "head while unfinished", headErr, objstore.ErrNotFound)
	wantRange(t, s, "d/k", 0, data(1, size))
}
