// Package storetest tests the contract of objstore.Store. Every backend runs it:
//
//	func TestStore(t *testing.T) { Run(t, "fs", open) }
//
// This creates the parallel subtests TestStore/fs/<case>. Each case gets its own empty store. The
// caller's TestMain should check for leaked goroutines with goleak.
package storetest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
)

// Open returns an empty store, and registers its cleanup with t.Cleanup. It is called concurrently.
type Open func(t testing.TB) objstore.Store

type testCase struct {
	name string
	run  func(t *testing.T, s objstore.Store)
}

// Run runs the suite against the stores that open returns.
func Run(t *testing.T, name string, open Open) { run(t, name, open, nil) }

// heavy lists the cases that take most of the suite's time, because of large bodies or many
// requests.
var heavy = []string{"put_17_mib_streamed", "1010_keys", "delete_during_puts", "if_absent_other_large", "if_absent_same", "delete_the_same_at_once"}

// RunLight is like Run, but skips the slowest cases. Use it for additional server variants of a
// backend that Run has tested.
func RunLight(t *testing.T, name string, open Open) { run(t, name, open, heavy) }

func run(t *testing.T, name string, open Open, without []string) {
	t.Run(name, func(t *testing.T) {
		groups := [][]testCase{putCases, conditionalCases, getCases, headCases, deleteCases, listCases, cancelCases}
		for _, group := range groups {
			for _, c := range group {
				if slices.Contains(without, c.name) {
					continue
				}
				t.Run(c.name, func(t *testing.T) {
					t.Parallel()
					c.run(t, open(t))
				})
			}
		}
	})
}

// pattern is an endless source of bytes that depend on their position. It needs no memory, because
// each pattern reads noise from a different starting offset.
type pattern uint64

// noise has a prime length, so that bytes do not repeat at any distance at which a buffer, a chunk
// or a part may be misplaced.
var noise = sync.OnceValue(func() []byte {
	b := make([]byte, 1<<20-3)
	rand.NewChaCha8([32]byte{}).Read(b) // never fails
	return b
})

func (p pattern) ReadAt(b []byte, off int64) (int, error) {
	noise := noise()
	pos := int((uint64(off) + uint64(p)*7919) % uint64(len(noise)))
	for n := 0; n < len(b); pos = 0 {
		n += copy(b[n:], noise[pos:])
	}
	return len(b), nil
}

// data returns n bytes of a pattern.
func data(seed, n int) []byte {
	b := make([]byte, n)
	pattern(seed).ReadAt(b, 0) // never fails
	return b
}

// source returns a body of size bytes that is read through f and has the checksum of pattern 1.
func source(t *testing.T, size int64, f readerAt) objstore.Body {
	t.Helper()
	b, err := objstore.NewBody(pattern(1), size)
	if err != nil {
		t.Fatal(err)
	}
	b.R = f
	return b
}

// readerAt adapts a function to io.ReaderAt.
type readerAt func(b []byte, off int64) (int, error)

func (f readerAt) ReadAt(b []byte, off int64) (int, error) { return f(b, off) }

func mustPut(t *testing.T, s objstore.Store, key string, b []byte) {
	t.Helper()
	if _, err := s.Put(t.Context(), key, objstore.BytesBody(b), objstore.PutOptions{}); err != nil {
		t.Fatalf("put %s: %v", key, err)
	}
}

// get reads a range to its end.
func get(ctx context.Context, s objstore.Store, key string, off, n int64) ([]byte, error) {
	r, err := s.GetRange(ctx, key, off, n)
	if err != nil {
		return nil, err
	}
	b := bytes.NewBuffer(make([]byte, 0, n+bytes.MinRead))
	_, err = b.ReadFrom(r)
	return b.Bytes(), errors.Join(err, r.Close())
}

func wantRange(t *testing.T, s objstore.Store, key string, off int64, want []byte) {
	t.Helper()
	got, err := get(t.Context(), s, key, off, int64(len(want)))
	if err != nil {
		t.Fatalf("get %s [%d,+%d): %v", key, off, len(want), err)
	}
	if !bytes.Equal(got, want) {
		t.Fatalf("get %s [%d,+%d): other bytes", key, off, len(want))
	}
}

func wantErr(t *testing.T, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("%s: got error %v, want one that is %q", what, got, want)
	}
}

// wantMissing checks that Head, GetRange and List all report that the object does not exist.
func wantMissing(t *testing.T, s objstore.Store, key string) {
	t.Helper()
	_, err := s.Head(t.Context(), key)
	wantErr(t, "head "+key, err, objstore.ErrNotFound)
	_, err = get(t.Context(), s, key, 0, 1)
	wantErr(t, "get "+key, err, objstore.ErrNotFound)
	if keys := list(t, s, key); len(keys) > 0 {
		t.Fatalf("list shows %q", keys)
	}
}

// list returns the keys of all pages under prefix, and checks the invariants of each page.
func list(t *testing.T, s objstore.Store, prefix string) []string {
	t.Helper()
	var keys []string
	for after := ""; ; after = keys[len(keys)-1] {
		page, err := s.List(t.Context(), prefix, after, objstore.ListOptions{})
		if err != nil {
			t.Fatalf("list %q after %q: %v", prefix, after, err)
		}
		if err := checkPage(page, after); err != nil {
			t.Fatalf("list %q after %q: %v", prefix, after, err)
		}
		for _, o := range page.Objects {
			keys = append(keys, o.Key)
		}
		if !page.More {
			return keys
		}
	}
}

func checkPage(p objstore.Page, after string) error {
	if len(p.Objects) > objstore.PageSize {
		return fmt.Errorf("%d objects in a page", len(p.Objects))
	}
	if p.More && len(p.Objects) == 0 {
		return errors.New("more, but an empty page")
	}
	for _, o := range p.Objects {
		if o.Key <= after {
			return fmt.Errorf("%q does not come after %q", o.Key, after)
		}
		after = o.Key
	}
	return nil
}

// ErrOf returns the error of a Put, for use in an expression.
func ErrOf(_ objstore.PutResult, err error) error { return err }
