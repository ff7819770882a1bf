package volume

import (
	"bytes"
	"context"
	"errors"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/objstore"
)

// newColdWorld returns a world with a chunk cache, whose first segment is remote.
func newColdWorld(t *testing.T, tune func(*Options)) (*world, *File) {
	t.Helper()
	w := newWorld(t, 3)
	w.remote(0)
	cached(w, t.TempDir(), tune)
	return w, w.segment("t-0", 0).File
}

// cached reopens the volume with a cache in dir.
func cached(w *world, dir string, tune func(*Options)) {
	w.t.Helper()
	fd, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	w.do(err)
	cache, err := chunkcache.New(chunkcache.Options{Dir: fd, Store: w.store})
	w.do(err)
	w.t.Cleanup(func() {
		w.store.SetHook(nil)
		if err := cache.Close(); err != nil {
			w.t.Error(err)
		}
		_ = unix.Close(fd)
	})
	w.tune = func(o *Options) {
		o.Cache = cache
		if tune != nil {
			tune(o)
		}
	}
	w.reopen()
}

// cold reads the start of a remote file as fs does.
func cold(ctx context.Context, f *File) ([]byte, error) {
	b := make([]byte, 100)
	src := f.ReadLocation()
	defer src.Release()
	_, err := src.ReadAt(ctx, b, 0)
	return b, err
}

// failFirst makes the store fail its first n GETs.
func (w *world) failFirst(n int64, err error) *atomic.Int64 {
	var gets atomic.Int64
	w.store.SetHook(func(_ context.Context, op, _ string) error {
		if op == "get" && gets.Add(1) <= n {
			return err
		}
		return nil
	})
	return &gets
}

var (
	transientErrors = map[string]error{
		"no such bucket":      objstore.ErrConfig,
		"an unknown response": errors.New("418 I'm a teapot"),
		"credentials":         objstore.ErrAuth,
		"an outage":           objstore.ErrTransient,
	}
	permanentErrors = map[string]error{
		"missing":     objstore.ErrNotFound,
		"archived":    objstore.ErrArchived,
		"unsupported": objstore.ErrUnsupported,
		"range":       objstore.ErrRange,
	}
)

// A cold read retries transient errors, and returns only permanent ones.
func TestColdReadWaitsOutTransientErrors(t *testing.T) {
	for what, failure := range transientErrors {
		runInBubble(t, what, func(t *testing.T) {
			w, f := newColdWorld(t, nil)
			w.failFirst(3, failure)
			b, err := cold(t.Context(), f)
			if err != nil || !bytes.Equal(b, w.logs[0][:len(b)]) {
				t.Errorf("it fails: %v", err)
			}
		})
	}
	for what, failure := range permanentErrors {
		runInBubble(t, what, func(t *testing.T) {
			w, f := newColdWorld(t, nil)
			gets, began := w.failFirst(1<<30, failure), time.Now()
			if _, err := cold(t.Context(), f); !errors.Is(err, failure) || errors.Is(err, coldread.ErrUnavailable) {
				t.Errorf("got %v after %d requests", err, gets.Load())
			}
			if took := time.Since(began); took > 0 {
				t.Errorf("told after %v", took)
			}
		})
	}
}

// A write into a remote segment outlasts a transient store failure. A permanent failure fails the
// write and leaves the segment remote.
func TestWriteWaitsOutTransientErrors(t *testing.T) {
	patch := overwrite(0, []byte("written"))
	for what, failure := range transientErrors {
		runInBubble(t, what, func(t *testing.T) {
			w, _ := newColdWorld(t, nil)
			w.failFirst(1, failure)
			w.do(w.mutate(w.dir("t-0"), name(0), Mutation{Kind: Write}, patch))
			w.wantContent(w.dir("t-0"), name(0), append([]byte("written"), w.logs[0][7:]...))
		})
	}
	for what, failure := range permanentErrors {
		runInBubble(t, what, func(t *testing.T) {
			w, _ := newColdWorld(t, nil)
			w.failFirst(1<<30, failure)
			if err := w.mutate(w.dir("t-0"), name(0), Mutation{Kind: Write}, patch); !errors.Is(err, failure) {
				t.Errorf("got %v", err)
			}
			w.wantState("t-0", 0, Remote)
		})
	}
}

// A read that hits the cache allocates nothing.
func TestWarmReadsAllocateNothing(t *testing.T) { bubble(t, testWarmReadsAllocateNothing) }

func testWarmReadsAllocateNothing(t *testing.T) {
	w, f := newColdWorld(t, nil)
	w.v.Cold.Opened(uint32(os.Getpid()), coldread.Opening{Segment: new(coldread.Segment), Created: true}) // a broker
	ctx, buf := coldread.WithCaller(t.Context(), uint32(os.Getpid())), make([]byte, 1000)
	read := func() {
		s := f.ReadLocation()
		defer s.Release()
		if _, err := s.ReadAt(ctx, buf, 0); err != nil {
			t.Fatal(err)
		}
	}
	read()
	synctest.Wait() // the cache has written the chunk
	if n := testing.AllocsPerRun(100, read); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
