package chunkcache

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
)

// TestPrefetchHeaders checks that a target is prefetched once, that nothing more is fetched until it is
// read, and that the data after the header is fetched then.
func TestPrefetchHeaders(t *testing.T) { bubble(t, testPrefetchHeaders) }

func testPrefetchHeaders(t *testing.T) {
	f := newFixture(t, func(o *Options) { o.ChunkSize, o.FirstFetch, o.FirstAnswer = 4<<20, 1<<20, 512<<10 })
	a, data := f.store.object("a", 4<<20, 3000)
	b, _ := f.store.object("b", 4<<20, 3000)
	f.PrefetchHeaders(func() []PrefetchTarget {
		return []PrefetchTarget{{Object: a, Off: 2 << 20}, {Object: b, Exact: true}, {Object: a, Off: 2<<20 + 4096}, {Object: a, Off: 5 << 20}}
	})
	f.wantGets(2)
	f.waitForBackground()
	for _, g := range f.store.reset() {
		if most := map[string]int64{"a": 560 << 10, "b": 96 << 10}[g.key]; g.n > most {
			t.Errorf("%v is more than what the next read waits for", g)
		}
	}
	f.read(a, data, 2<<20, 4096)
	f.waitForBackground()
	gets := f.store.reset()
	if len(gets) != 1 || gets[0].off < 2<<20+480<<10 || gets[0].off+gets[0].n < 3<<20 {
		t.Errorf("after the read: %v", gets)
	}
	if miss := f.Stats().Misses; miss > 0 {
		t.Errorf("%d reads waited for the store", miss)
	}
	f.PrefetchHeaders(func() []PrefetchTarget { return []PrefetchTarget{{Object: a, Off: 2 << 20}} })
	f.waitForBackground()
	if gets := f.store.reset(); len(gets) > 0 {
		t.Errorf("what is there was fetched again: %v", gets)
	}
}

// TestPrefetchYieldsToReaders checks that a reader's fetch does not wait for prefetches.
func TestPrefetchYieldsToReaders(t *testing.T) { bubble(t, testPrefetchYieldsToReaders) }

func testPrefetchYieldsToReaders(t *testing.T) {
	f := newFixture(t, func(o *Options) { o.Concurrency = 2 })
	var targets []PrefetchTarget
	for _, key := range []string{"a", "b", "c", "d"} {
		o, _ := f.store.object(key, 1<<20, 3000)
		targets = append(targets, PrefetchTarget{Object: o})
	}
	o, data := f.store.object("wanted", 1<<20, 3000)
	unblock := make(chan struct{})
	f.store.before = func(_ context.Context, g get) error {
		if g.key != "wanted" {
			<-unblock
		}
		return nil
	}
	f.PrefetchHeaders(func() []PrefetchTarget { return targets })
	synctest.Wait()
	if n := f.queued(); n != 3 {
		t.Errorf("%d fetches are queued behind the first, want 3", n)
	}
	f.read(o, data, 0, 4096)
	close(unblock)
}

// With little memory, fewer prefetches run at a time than the concurrency allows.
func TestPrefetchSlots(t *testing.T) {
	for buffers, want := range map[int64]int{defaultBuffers: 48, 24 << 20: 24, 1 << 20: fewSlots} {
		runInBubble(t, fmt.Sprint(buffers), func(t *testing.T) {
			f := newFixture(t, func(o *Options) { o.Concurrency, o.Buffers, o.Size = 64, buffers, 1<<30 })
			targets, respond := make([]PrefetchTarget, 60), make(chan struct{})
			for n := range targets {
				targets[n].Object, _ = f.store.object(fmt.Sprint(n), 16<<10, 3000)
			}
			f.store.before = func(context.Context, get) error {
				<-respond
				return nil
			}
			f.PrefetchHeaders(func() []PrefetchTarget { return targets })
			synctest.Wait()
			if running := len(targets) - f.queued(); running != want {
				t.Errorf("%d prefetches are running, want %d", running, want)
			}
			close(respond)
		})
	}
}
