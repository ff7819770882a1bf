package volume

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/metrics/status"
)

// An eviction checks the store before it compares a file that the scan found with its marker. It
// waits a few seconds at most, and later evictions back off while the store is unreachable.
func TestEvictionChecksTheStoreFirst(t *testing.T) { bubble(t, testEvictionChecksTheStoreFirst) }

func testEvictionChecksTheStoreFirst(t *testing.T) {
	w := newWorld(t, 4)
	for _, start := range w.starts[:2] {
		w.do(w.upload("t-0", start))
	}
	w.close()
	differs := slices.Clone(w.logs[0])
	differs[15]++ // the leader epoch, which leaves the batch valid
	w.write("t-0/"+name(0), differs)
	w.open()
	w.store.SetHook(func(ctx context.Context, op, _ string) error {
		if end, ok := ctx.Deadline(); op == "head" && (!ok || time.Until(end) > storeCheckTimeout) {
			t.Error("the store has longer than the others can wait")
		}
		return objstore.ErrTransient
	})
	heads := w.store.Count("head")
	for _, start := range w.starts[:2] {
		err := w.evict("t-0", start)
		w.wantRefused(err, map[uint64]layout.Reason{0: status.ReasonUnreachable, w.starts[1]: status.ReasonUnreachable}[start])
		if !errors.Is(err, objstore.ErrTransient) {
			t.Errorf("got %v, want the store's failure", err)
		}
	}
	// one for the segment's object, and one for the owner object
	if n := w.store.Count("head") - heads; n != 2 {
		t.Errorf("%d requests, want 2", n)
	}
	if w.v.StoreCheck.Err() == nil {
		t.Error("the unreachable store is not reported")
	}
	w.store.SetHook(nil)
	w.v.StoreCheck.EndBackoff()
	w.wantRefused(w.evict("t-0", 0), status.ReasonDamaged)
	w.wantContent(w.dir("t-0"), name(0), differs)
	if err := w.v.StoreCheck.Err(); err != nil {
		t.Errorf("the store has responded: %v", err)
	}
}

// A file that the scan found with its marker is compared only once.
func TestFoundPairIsReadOnce(t *testing.T) { bubble(t, testFoundPairIsReadOnce) }

func testFoundPairIsReadOnce(t *testing.T) {
	w := newWorld(t, 3)
	w.do(w.upload("t-0", 0))
	w.reopen()

	w.step = func(s string) {
		if s == "evict:leave" { // after the comparison
			w.do(w.link(first(w), "backup"))
		}
	}
	w.wantRefused(w.evict("t-0", 0), status.ReasonLinked)
	w.step = nil
	w.do(w.v.Namespace.Unlink(w.dir("t-0"), "backup"))

	w.segment("t-0", 0).File.rec.LogHash[0]++ // another comparison would now fail
	w.do(w.evict("t-0", 0))
}

// An eviction costs one request, or none if it is refused for another reason.
func TestEvictionChecksOnce(t *testing.T) { bubble(t, testEvictionChecksOnce) }

func testEvictionChecksOnce(t *testing.T) {
	w := newWorld(t, 3)
	w.do(w.upload("t-0", 0))
	w.do(w.link(first(w), "backup"))
	heads := w.store.Count("head")
	w.wantRefused(w.evict("t-0", 0), status.ReasonLinked)
	if n := w.store.Count("head") - heads; n != 0 {
		t.Errorf("%d requests for a segment that stays anyway", n)
	}
	w.do(w.v.Namespace.Unlink(w.dir("t-0"), "backup"))
	w.do(w.evict("t-0", 0))
	if n := w.store.Count("head") - heads; n != 1 {
		t.Errorf("%d requests, want 1", n)
	}
}

// lost lists the ways in which an object can be lost without tierfs deleting it.
var lost = map[string]func(w *world, key string){
	"missing": func(w *world, key string) { w.do(w.store.Delete(w.t.Context(), key)) },
	"cut": func(w *world, key string) {
		w.store.Corrupt(key, func(b []byte) []byte { return b[:len(b)-1] })
	},
}

// The local copy is kept if its object has been lost since the upload. That applies both to a
// segment that this mount uploaded and to one whose eviction was interrupted.
func TestEvictionKeepsTheLastCopy(t *testing.T) {
	for what, prepare := range map[string]func(*world){
		"uploaded": uploaded,
		"leaving":  evicting,
		"filling": func(w *world) {
			evicting(w)
			w.takeOver(func(o *Options) { o.takeoverCompareLimit = 1 })
			if s := w.segment("t-0", 0).State; s != Rehydrating {
				t.Fatalf("it is %v", s)
			}
		},
	} {
		for how, lose := range lost {
			runInBubble(t, what+", "+how, func(t *testing.T) {
				w := newWorld(t, 3)
				claimed(w)
				prepare(w)
				if f := w.segment("t-0", 0).File; f.State() == Evicting {
					f.ensureTransfer().evicting = false // as if the eviction had failed
				}
				lose(w, w.logObjects()[0])
				w.wantRefused(w.evict("t-0", 0), status.ReasonLost)
				if w.segment("t-0", 0).State == Uploaded {
					w.wantRefused(w.evict("t-0", 0), status.ReasonLost)
				}
				w.wantState("t-0", 0, Local)
				w.remote(0)
				w.collectAll()
				w.wantContent(w.dir("t-0"), name(0), w.logs[0])
			})
		}
	}
}

// An error on a single object, such as a denied permission, blocks evictions only in its own
// partition.
func TestEvictionOfOneObjectFails(t *testing.T) { bubble(t, testEvictionOfOneObjectFails) }

func testEvictionOfOneObjectFails(t *testing.T) {
	w := newWorld(t, 3)
	w.mkdir("t-1")
	next := uint64(0)
	for range 3 {
		w.addSegment("t-1", &next)
	}
	w.write("recovery-point-offset-checkpoint", []byte("0\n2\nt 0 1000000\nt 1 1000000\n"))
	w.write("replication-offset-checkpoint", []byte("0\n2\nt 0 1000000\nt 1 1000000\n"))
	w.reopen()
	w.do(w.v.Owner.Check(t.Context()))
	w.do(w.upload("t-0", 0))
	w.do(w.upload("t-1", 0))
	for _, why := range []error{objstore.ErrAuth, objstore.ErrTransient} {
		w.store.SetHook(func(_ context.Context, op, key string) error {
			if op == "head" && strings.Contains(key, "/t-0/") {
				return why
			}
			return nil
		})
		err := w.evict("t-0", 0)
		if _, refused := errors.AsType[*Refused](err); refused || !errors.Is(err, why) {
			t.Errorf("got %v", err)
		}
		if w.v.StoreCheck.Err() != nil {
			t.Error("the store counts as unreachable")
		}
	}
	w.do(w.evict("t-1", 0))
}

// An eviction's request gets through although the store is throttling and long uploads occupy all
// slots.
func TestEvictionChecksDuringUploads(t *testing.T) { bubble(t, testEvictionChecksDuringUploads) }

func testEvictionChecksDuringUploads(t *testing.T) {
	w := newWorld(t, 3)
	limiter := new(objstore.Limiter)
	w.tune = func(o *Options) { o.Store = bucket.Plain(objstore.WithLimiter(w.store, limiter, objstore.Ordinary)) }
	w.reopen()
	w.do(w.v.Owner.Check(t.Context()))
	w.do(w.upload("t-0", 0))
	putting, end := make(chan struct{}), make(chan struct{})
	w.store.SetHook(func(_ context.Context, op, key string) error {
		switch {
		case key == "long":
			close(putting)
			<-end
		case key == "refused":
			return objstore.ErrThrottled
		}
		return nil
	})
	done := make(chan error)
	go func() {
		done <- storetest.ErrOf(w.v.opt.Store.Put(t.Context(), "long", objstore.BytesBody(nil), objstore.PutOptions{}))
	}()
	<-putting
	if _, err := w.v.opt.Store.Head(t.Context(), "refused"); !errors.Is(err, objstore.ErrThrottled) {
		t.Fatal(err)
	}
	err := w.evict("t-0", 0)
	close(end)
	w.do(errors.Join(err, <-done))
}
