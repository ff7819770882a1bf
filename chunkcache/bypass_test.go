package chunkcache

import (
	"fmt"
	"sync"
	"testing"
	"time"
)

const (
	longScanSize = 256 * mib
	// burst is the MiB that a reader, which takes no time here, consumes before their writes count.
	burst = 16
)

// newLongScanFixture returns a cache into which several long scans fit.
func newLongScanFixture(t *testing.T, keepScans bool) pacedFixture {
	f := newPacedFixture(t, 10*mib, 1000*mib, func(o *Options) { o.Size, o.KeepScans = 4<<30, keepScans })
	f.waitForBackground()
	return f
}

// settled waits until everything is written or dropped, and returns the MiB that have been downloaded
// since the last call and the MiB that are on the disk.
func (f pacedFixture) settled() (fetched, written int64) {
	time.Sleep(2 * scanTimeout)
	f.consistent()
	return f.paced.fetched.Swap(0) / mib, f.Stats().Bytes / mib
}

// A long scan bypasses the disk at its first read, and is cached at its second. Purge forgets the first.
func TestLongScan(t *testing.T) { bubble(t, testLongScan) }

func testLongScan(t *testing.T) {
	f := newLongScanFixture(t, false)
	o := Object{Key: "k", Size: longScanSize}
	wantBypass := func() (written int64) {
		f.readRange(o, 0, o.Size, 0)
		fetched, written := f.settled()
		if fetched != 256 || written < 64 || written > 64+burst {
			t.Errorf("a first scan fetched %d MiB and wrote %d", fetched, written)
		}
		return written
	}

	cached := wantBypass()
	f.readRange(o, 0, o.Size, 0)
	if fetched, written := f.settled(); fetched > 257-cached || written < 256 {
		t.Errorf("the second scan fetched %d MiB and left %d", fetched, written)
	}
	f.readRange(o, 0, o.Size, 0)
	if fetched, _ := f.settled(); fetched != 0 {
		t.Errorf("the third scan fetched %d MiB", fetched)
	}

	if _, err := f.Purge(t.Context(), []string{o.Key}, false); err != nil {
		t.Fatal(err)
	}
	wantBypass()
}

func TestScansCountTogether(t *testing.T) {
	const scans, size = 4, 48 * mib
	scan := func(f pacedFixture, i int) { f.readRange(Object{Key: fmt.Sprint(i), Size: size}, 0, size, 0) }

	runInBubble(t, "while they are running", func(t *testing.T) {
		f := newLongScanFixture(t, false)
		var all sync.WaitGroup
		for i := range scans {
			all.Go(func() { scan(f, i) })
		}
		all.Wait()
		if _, written := f.settled(); written > 64+scans*burst/2 {
			t.Errorf("%d MiB were written", written)
		}
	})
	runInBubble(t, "but not one after another", func(t *testing.T) {
		f := newLongScanFixture(t, false)
		for i := range scans {
			scan(f, i)
		}
		if _, written := f.settled(); written < scans*size/mib {
			t.Errorf("only %d MiB were written", written)
		}
	})
}

func TestLongScansThatAreCached(t *testing.T) {
	o := Object{Key: "k", Size: 96 * mib}
	wantCached := func(t *testing.T, f pacedFixture) {
		if fetched, written := f.settled(); fetched != 96 || written < 96 {
			t.Errorf("%d MiB were fetched and %d written", fetched, written)
		}
	}

	runInBubble(t, "with KeepScans", func(t *testing.T) {
		f := newLongScanFixture(t, true)
		f.readRange(o, 0, o.Size, 0)
		wantCached(t, f)
	})
}

// A second reader downloads again only what the first has passed before the second begins, whether it
// begins in cached or in dropped data.
func TestSecondReaderOfALongScan(t *testing.T) {
	const lead = 128 * mib
	// In cached data, a reader has begun once it counts as a scan. In dropped data, one read is enough.
	for start, firstReads := range map[int64]int64{0: mib, 96 * mib: 128 << 10} {
		runInBubble(t, fmt.Sprint(start/mib), func(t *testing.T) {
			f := newLongScanFixture(t, false)
			o := Object{Key: "k", Size: longScanSize}
			f.readRange(o, 0, lead, 0)
			f.readRange(o, start, start+firstReads, 0)

			var second sync.WaitGroup
			second.Go(func() { f.readRange(o, start+firstReads, o.Size, 0) })
			f.readRange(o, lead, o.Size, 0)
			second.Wait()

			dropped := lead - max(start, longScan)
			if fetched, _ := f.settled(); fetched > (o.Size+dropped)/mib+1 {
				t.Errorf("%d MiB were fetched", fetched)
			}
		})
	}
}
