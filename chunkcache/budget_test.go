package chunkcache

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// peakMemory returns the largest size of the buffers during the given time.
func (f pacedFixture) peakMemory(d time.Duration) (peak int64) {
	for range 500 {
		time.Sleep(d / 500)
		synctest.Wait() // get counts a buffer before it takes or frees an idle one
		peak = max(peak, f.buffers.mapped())
	}
	return peak
}

// Any number of readers stays within the budget and makes progress, and an idle cache returns the
// memory.
func TestMemoryBudget(t *testing.T) {
	for _, readers := range []int{1, 8, 200} {
		runInBubble(t, fmt.Sprint(readers), func(t *testing.T) {
			const budget = 32 * mib
			f := newPacedFixture(t, 4*mib, 1000*mib, func(o *Options) { o.Buffers, o.Size = budget, 512*mib })
			f.whileScanning(readers, func() {
				if peak := f.peakMemory(3 * time.Second); peak > budget+mib || peak < budget/2 {
					t.Errorf("the buffers took %d KiB of %d", peak>>10, budget>>10)
				}
				if rate, _ := f.measure(time.Second); rate < 40 {
					t.Errorf("the readers got %.0f MiB/s", rate)
				}
			})
			time.Sleep(2 * saveInterval)
			if n := f.buffers.mapped(); n != 0 {
				t.Errorf("an idle cache has %d bytes of buffers", n)
			}
		})
	}
}

// While read-ahead has all of its memory, a new reader waits only for its own request.
func TestMemoryIsReservedForReaders(t *testing.T) { bubble(t, testMemoryIsReservedForReaders) }

func testMemoryIsReservedForReaders(t *testing.T) {
	f := newPacedFixture(t, mib, 1000*mib, func(o *Options) { o.Buffers = 16 * mib })
	f.whileScanning(5, func() {
		time.Sleep(3 * time.Second)
		for i := range 20 {
			began, p := time.Now(), make([]byte, 64<<10)
			err := f.ReadAt(t.Context(), Object{Key: fmt.Sprint("new", i), Size: 8 * mib, RandomAccess: true}, p, mib)
			if took := time.Since(began); err != nil || took > f.paced.latency+time.Second/16 {
				t.Errorf("read %d: %v after %v", i, err, took)
			}
		}
	})
}

// Without a usable disk, an extent that is larger than its share of the memory is fetched once, and is
// accounted for.
func TestLargeUnwrittenExtent(t *testing.T) { bubble(t, testLargeUnwrittenExtent) }

func testLargeUnwrittenExtent(t *testing.T) {
	f := newFixture(t, func(o *Options) { o.Size, o.Buffers, o.FirstFetch = 1, mib, 256<<10 })
	o, data := f.store.object("k", 200<<10, 3000)
	f.read(o, data, 0, 4096)
	f.waitForBackground()
	f.read(o, data, 100<<10, 4096)
	f.wantNothingFetchedTwice()
}

// An extent that the disk could not take stays in memory while it is read, but not in an idle cache.
func TestUnwrittenExtentExpires(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFixture(t, func(o *Options) { o.Size, o.FirstFetch = 1, 256<<10 })
		o, data := f.store.object("k", 200<<10, 3000)
		for range 5 {
			f.read(o, data, 0, 4096)
			time.Sleep(unwrittenTimeout - time.Second)
		}
		f.wantNothingFetchedTwice()

		time.Sleep(2*time.Second + saveInterval)
		if n := f.buffers.mapped(); n != 0 {
			t.Errorf("an idle cache has %d bytes of buffers", n)
		}
	})
}

type fixedLimit struct{ atomic.Int64 }

func (l *fixedLimit) BufferLimit(int64) int64 { return l.Load() }

// The buffers shrink when another process takes the memory.
func TestBudgetFollowsFreeMemory(t *testing.T) { bubble(t, testBudgetFollowsFreeMemory) }

func testBudgetFollowsFreeMemory(t *testing.T) {
	var free fixedLimit
	free.Store(1 << 30)
	f := newPacedFixture(t, mib, 1000*mib, func(o *Options) { o.BufferLimiter = &free })
	f.whileScanning(1, func() {
		ample := f.peakMemory(5 * time.Second)
		free.Store(8 * mib)
		time.Sleep(10 * time.Second)
		if scarce := f.peakMemory(5 * time.Second); ample < 30*mib || scarce > 9*mib {
			t.Errorf("the buffers took %d MiB, and %d MiB with little free memory", ample/mib, scarce/mib)
		}
	})
}
