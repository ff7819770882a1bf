package backup_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/upload/backup"
)

// packPerBatch makes each batch fill a pack.
func packPerBatch(o *backup.Options) { o.MaxPack = 50 }

// withBatches returns a volume with an index and new batches, each of which needs a pack.
func withBatches(t *testing.T, batches int) (*world, *node) {
	w := newWorld(t, 1)
	w.restart(w.nodes[0], packPerBatch)
	w.rounds(1)
	for range batches {
		w.commit(10)
	}
	return w, w.nodes[0]
}

// packOrder makes the packs of a round finish in a given order. It needs a synctest bubble.
type packOrder struct {
	order []int // the numbers of the packs
	mu    sync.Mutex
	keys  []string
}

// number returns the position of a pack in its round, or -1 for another key.
func (o *packOrder) number(key string) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Index(slices.Sorted(slices.Values(o.keys)), key)
}

func (o *packOrder) await(op, key string) {
	if _, _, isPack := tail.ParsePackKey(key); !isPack || op != "put" {
		return
	}
	o.mu.Lock()
	o.keys = append(o.keys, key)
	o.mu.Unlock()
	time.Sleep(time.Second) // until all are in flight
	time.Sleep(time.Duration(slices.Index(o.order, o.number(key))) * time.Second)
}

// inject orders the packs, and runs a fault before each request or after its effect.
func (o *packOrder) inject(store *sim.Store, afterEffect bool, fault func(key string) error) {
	store.SetHook(func(_ context.Context, op, key string) error {
		o.await(op, key)
		if afterEffect {
			return nil
		}
		return fault(key)
	})
	if afterEffect {
		store.SetAfter(func(_ context.Context, _, key string) error { return fault(key) })
	}
}

// failPacks runs a round in which the packs with the given numbers fail.
func (w *world) failPacks(n *node, o *packOrder, afterEffect bool, numbers ...int) {
	w.Helper()
	o.inject(w.store, afterEffect, func(key string) error {
		if slices.Contains(numbers, o.number(key)) {
			return errDown
		}
		return nil
	})
	if err := n.Round(w.Context()); !errors.Is(err, errDown) {
		w.Fatalf("got %v", err)
	}
	w.store.SetHook(nil)
	w.store.SetAfter(nil)
}

// wantRecovery checks that further rounds complete the tail, reuse no key of an earlier attempt, and
// leave no unused pack or open file.
func (w *world) wantRecovery(n *node, attempted *packOrder) {
	w.Helper()
	w.store.SetAfter(nil)
	w.store.SetHook(func(_ context.Context, op, key string) error {
		if op == "put" && attempted.number(key) >= 0 {
			w.Errorf("%s is written again", key)
		}
		return nil
	})
	w.rounds(1)
	w.now = w.now.Add(backup.GracePeriod)
	w.rounds(1)
	w.wantStored(0, len(w.log))
	if len(w.packs()) != len(w.index(n).Packs) || n.OpenFiles != 0 {
		w.Errorf("%d files are open, and the index uses %d of the packs %v", n.OpenFiles, len(w.index(n).Packs), w.packs())
	}
}

func inEachOrder(t *testing.T, test func(t *testing.T, order []int, afterEffect bool)) {
	for _, order := range [][]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}} {
		for _, afterEffect := range []bool{false, true} {
			t.Run(fmt.Sprint(order, afterEffect), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { test(t, order, afterEffect) })
			})
		}
	}
}

func TestFailedPackEndsTheTail(t *testing.T) {
	inEachOrder(t, func(t *testing.T, order []int, afterEffect bool) {
		for _, failing := range [][]int{{0}, {1}, {2}, {0, 1}, {0, 2}, {1, 2}, {0, 1, 2}} {
			w, n := withBatches(t, 3)
			o := &packOrder{order: order}
			w.failPacks(n, o, afterEffect, failing...)
			w.wantStored(0, failing[0])
			if s := n.Status(); s.Oldest != name || s.Err == nil {
				t.Errorf("got %+v", s)
			}
			w.wantRecovery(n, o)
		}
	})
}

// The daemon dies at each request of a round, and a new one continues with the store of that moment.
func TestCrashAtEachRequest(t *testing.T) {
	inEachOrder(t, func(t *testing.T, order []int, afterEffect bool) {
		for _, failing := range []int{0, 1, 2, 3} { // there is no pack 3
			w, n := withBatches(t, 3)
			o := &packOrder{order: order}
			crashes := make(chan *sim.Store, 100)
			o.inject(w.store, afterEffect, func(key string) error {
				crashes <- w.store.Clone()
				if o.number(key) == failing {
					return errDown
				}
				return nil
			})
			if err := n.Round(t.Context()); (err == nil) != (failing == 3) || len(crashes) < 3 {
				t.Fatalf("got %v after %d requests", err, len(crashes))
			}
			crashes <- w.store.Clone()
			close(crashes)
			for store := range crashes {
				w.store = store
				w.wantStored(0, len(w.stored()))
				w.restart(n, packPerBatch)
				w.wantRecovery(n, o)
			}
		}
	})
}

func TestFailedPackSparesOtherPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, n := withBatches(t, 2)
		quiet := n.Create("quiet-0", "t2", 0)
		quiet.Append(newBatch(0, 0, nil))
		quiet.Watermark = 2
		w.failPacks(n, &packOrder{}, false, 0) // the smallest task comes first
		w.wantStored(0, 2)
	})
}

func TestFailedPackHoldsBackLaterGaps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, n := withBatches(t, 2)
		w.rounds(1)
		w.must(w.store.Delete(t.Context(), w.packs()[0]))
		w.commit(10)
		w.restart(n, packPerBatch)
		w.failPacks(n, &packOrder{}, false, 0)
		if p := w.index(n).Partitions[0].Pieces; p[len(p)-1].Next != 4 {
			t.Errorf("got %+v", p)
		}
	})
}

// The index has the checksum of the last published batch, which reveals a log that was rewritten after
// a crash.
func TestRewriteAfterAFailedPack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, n := withBatches(t, 3)
		w.failPacks(n, &packOrder{}, false, 2)
		w.restart(n, packPerBatch)
		n.part().Truncate(2)
		w.log = w.log[:1]
		w.commit(20)
		w.run(1)
		w.wantStored(0, 3)
	})
}

// Packs are in the store before the round finds that their batches may be uncommitted.
func TestOutdatedCheckpointAfterSeveralPacks(t *testing.T) {
	w, n := withBatches(t, 3)
	n.part().Watermark = 100
	if err := n.Round(t.Context()); err == nil {
		t.Error("the round has succeeded")
	}
	w.wantStored(0, 0)
	n.part().Watermark = 6
	w.wantRecovery(n, &packOrder{})
}

func TestNoPackBeginsAfterAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, n := withBatches(t, 40)
		o := &packOrder{order: []int{0, 1, 2, 3}}
		w.restart(n, func(o *backup.Options) {
			packPerBatch(o)
			o.Concurrency = func() int { return 4 }
		})
		w.failPacks(n, o, false, 0)
		if len(o.keys) != 4 {
			t.Errorf("%d packs were sent", len(o.keys))
		}
	})
}

// A segment stays open for a slow pack, although later packs with the same segment are stored.
func TestSlowFirstPack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, n := withBatches(t, 2)
		n.part().Roll()
		for range 30 {
			w.commit(10)
		}
		o := &packOrder{order: []int{1, 2, 3, 0}}
		o.inject(w.store, false, func(string) error { return nil })
		w.rounds(1)
		w.wantRecovery(n, o)
	})
}

func TestBacklogPostponesMerges(t *testing.T) {
	w, n := withBatches(t, 70)
	w.restart(n, func(o *backup.Options) { o.MaxPack, o.MinRound = 50, 60*int64(len(w.log[0])) })
	w.rounds(1)
	if indexed := len(w.index(n).Packs); indexed < 40 || indexed != len(w.packs()) {
		t.Fatalf("the index has %d of %d packs", indexed, len(w.packs()))
	}
	w.rounds(2 + lagRounds)
	w.wantStored(0, 70)
	if indexed := len(w.index(n).Packs); indexed >= 40 {
		t.Errorf("the index still has %d packs", indexed)
	}
}

// One partition gets a multiple of one connection's rate. As on a production broker, an interval can
// have many times MinRound.
func TestAgeAndPacksUnderLoad(t *testing.T) {
	const period, perRequest, steps = time.Second, 6 << 20, 20
	for _, c := range []struct {
		load  float64
		packs int // in the last interval, at most
	}{{0.2, 1}, {1.5, 7}, {6, 26}} {
		t.Run(fmt.Sprint(c.load), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, 1)
				n := w.nodes[0]
				w.restart(n, func(o *backup.Options) {
					o.Store = bucket.Plain(sim.WithFaults(w.store, sim.Faults{BytesPerSecond: perRequest}))
					o.Now, o.Interval, o.MinRound = nil, period, 4<<20
				})
				go n.Run(t.Context())
				time.Sleep(time.Millisecond)
				var before int
				for range 4 {
					before = len(w.packs())
					for range steps {
						n.Change(func() {
							n.part().Roll()
							for range 10 {
								w.commit(int(c.load * perRequest / steps / 10))
							}
						})
						time.Sleep(period / steps)
						if s := n.Status(); s.Age > 2*period || s.Err != nil {
							t.Fatalf("got %+v", s)
						}
					}
				}
				if packs := len(w.packs()) - before; packs > c.packs {
					t.Errorf("the last interval has %d packs", packs)
				}
			})
		})
	}
}
