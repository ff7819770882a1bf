package chunkcache

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// flip corrupts the byte at pos of an object in the given number of fetches, or in all if times is
// -1.
func flip(times int, pos int64) func(get, []byte) []byte {
	return func(g get, b []byte) []byte {
		if times != 0 && g.off <= pos && pos < g.off+g.n {
			times--
			b[pos-g.off] ^= 1
		}
		return b
	}
}

// Bytes that fail the batch check are fetched once more; if they fail again, only the
// reads that need them get ErrBadObject.
func TestBadObject(t *testing.T) {
	runInBubble(t, "wrong once: fetched again from there", func(t *testing.T) {
		f := newFixture(t, nil)
		o, data := f.store.object("k", 1<<20, 3000)
		f.store.mangle = flip(1, 20_000)
		f.read(o, data, 10_000, 20_000)
		gets := f.store.reset()
		if len(gets) < 2 || gets[1].off > 20_000 || gets[1].off < 10_000 {
			t.Errorf("%v", gets)
		}
	})
	runInBubble(t, "wrong twice: an error that names it", func(t *testing.T) {
		f := newFixture(t, nil)
		o, data := f.store.object("topic/k.log", 1<<20, 3000)
		f.store.mangle = flip(-1, 20_000)
		err := f.tryRead(o, data, 15_000, 20_000)
		if !errors.Is(err, objstore.ErrBadObject) {
			t.Fatalf("%v", err)
		}
		var at int64
		var rest string
		if _, serr := fmt.Sscanf(err.Error(), "bad object: topic/k.log: batch check failed at %d: %s", &at, &rest); serr != nil || at > 20_000 || at < 17_000 {
			t.Errorf("%v (%v)", err, serr)
		}
		f.read(o, data, 500_000, 1000)
		f.store.set(func(s *fakeStore) { s.mangle = nil })
		f.read(o, data, 15_000, 20_000)
		f.consistent()
	})
	runInBubble(t, "wrong after the requested bytes", func(t *testing.T) {
		f := newFixture(t, nil)
		o, data := f.store.object("k", 1<<20, 3000)
		f.store.mangle = flip(-1, 20_000)
		f.read(o, data, 100, 10_000)
	})
	runInBubble(t, "batches that start elsewhere than the index says", func(t *testing.T) {
		f := newFixture(t, nil)
		o, _, index := f.store.indexed("k", 1<<20, 3000)
		o.Index = func(context.Context) ([]int64, error) {
			out := slices.Clone(index)
			for i := range out[1:] {
				out[i+1]++
			}
			return out, nil
		}
		if err := f.ReadAt(t.Context(), o, make([]byte, 100), 500_000); !errors.Is(err, objstore.ErrBadObject) {
			t.Errorf("%v", err)
		}
	})
}

// An object or a body that ends too early fails the read, and does not spoil later reads.
func TestShortObject(t *testing.T) {
	runInBubble(t, "shorter than it should be: an error at once", func(t *testing.T) {
		f := newFixture(t, nil)
		o, data := f.store.object("k", 1<<20, 3000)
		f.store.objects["k"] = data[:o.Size/2]
		if err := f.ReadAt(t.Context(), o, make([]byte, 100), o.Size-100); err == nil {
			t.Error("no error")
		}
		f.read(o, data, 0, 100)
	})
	runInBubble(t, "a body that ends early", func(t *testing.T) {
		f := newFixture(t, nil)
		o, data := f.store.object("k", 1<<20, 3000)
		f.store.mangle = func(_ get, b []byte) []byte { return b[:len(b)-1] }
		if err := f.ReadAt(t.Context(), o, make([]byte, 50_000), o.Size-50_000); err == nil {
			t.Error("no error")
		}
		f.store.set(func(s *fakeStore) { s.mangle = nil })
		f.read(o, data, o.Size-50_000, 50_000)
	})
}

// TestBadObjectLog checks that repeated reads of a corrupt object do not flood the log.
func TestBadObjectLog(t *testing.T) { bubble(t, testBadObjectLog) }

func testBadObjectLog(t *testing.T) {
	var out bytes.Buffer
	f := newFixture(t, func(o *Options) { o.Log = slog.New(slog.NewTextHandler(&out, nil)) })
	o, data := f.store.object("k", 1<<20, 3000)
	f.store.mangle = flip(-1, 20_000)
	for range 30 {
		if err := f.tryRead(o, data, 15_000, 20_000); !errors.Is(err, objstore.ErrBadObject) {
			t.Fatal(err)
		}
	}
	f.stop() // ends all writes to out
	if n := strings.Count(out.String(), "failed verification"); n != 1 {
		t.Errorf("%d lines for 30 reads", n)
	}
}

// TestTimeoutReportsStoreError checks that a read that ends before its data has arrived reports the store's
// error.
func TestTimeoutReportsStoreError(t *testing.T) { bubble(t, testTimeoutReportsStoreError) }

func testTimeoutReportsStoreError(t *testing.T) {
	store := sim.New(sim.Options{})
	if _, err := store.Put(t.Context(), "k", objstore.BytesBody(make([]byte, 1000)), objstore.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var tries atomic.Int64
	store.SetHook(func(context.Context, string, string) error {
		if tries.Add(1) == 3 { // waiting readers now know the second attempt's error
			cancel()
		}
		return fmt.Errorf("%w: the disk of the store is full", objstore.ErrTransient)
	})
	f := newFixture(t, func(o *Options) {
		o.Store = objstore.WithRetry(store, objstore.RetryOptions{Base: time.Nanosecond, Max: time.Nanosecond})
	})
	err := f.ReadAt(ctx, Object{Key: "k", Size: 1000}, make([]byte, 10), 0)
	if !errors.Is(err, context.Canceled) || StoreError(err) == nil || !strings.Contains(StoreError(err).Error(), "disk of the store is full") {
		t.Errorf("%v", err)
	}
	if StoreError(context.Canceled) != nil {
		t.Error("an error of the store where there is none")
	}
}
