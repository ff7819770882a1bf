//go:build ci

package chunkcache

import (
	"fmt"
	"testing"
	"time"
)

// These are Kafka's and the kernel's sizes, divided by two.
const (
	wideFetch    = 512<<10 - 5000 // of one partition; it ends with a batch
	wideRead     = 256 << 10
	wideSegment  = 10 * mib
	wideResponse = 50 // partitions
)

// wideConsumer reads partitions in turn, as Kafka does through the kernel's read-ahead.
type wideConsumer struct {
	pacedFixture
	topic      string
	sent, read []int64 // the positions of Kafka and of the kernel in each partition
	next       int
	lateSends  int
}

func newWideFixture(t *testing.T, change func(*Options)) pacedFixture {
	f := newPacedFixture(t, 40*mib, 1000*mib, func(o *Options) {
		o.ChunkSize, o.FirstFetch, o.FirstAnswer = 4*mib, mib, mib/2
		o.Buffers, o.MaxObjects = 256*mib, 100_000
		change(o)
	})
	f.waitForBackground()
	return f
}

// newWideConsumer returns a consumer that has looked up the start of each partition.
func (f pacedFixture) newWideConsumer(topic string, partitions int) *wideConsumer {
	w := &wideConsumer{pacedFixture: f, topic: topic, sent: make([]int64, partitions), read: make([]int64, partitions)}
	for p := range partitions {
		if p%100 == 0 {
			f.PrefetchHeaders(func() (targets []PrefetchTarget) {
				for i := p; i < min(p+100, partitions); i++ {
					targets = append(targets, PrefetchTarget{Object: w.segment(i, 0), Exact: true})
				}
				return targets
			})
			time.Sleep(100 * time.Millisecond)
		}
		if _, err := f.Lookup(f.t.Context(), w.segment(p, 0), make([]byte, 4096), 0); err != nil {
			f.t.Fatal(err)
		}
	}
	return w
}

func (w *wideConsumer) segment(partition int, n int64) Object {
	return Object{
		Key: fmt.Sprint(w.topic, partition, "/", n), Size: wideSegment, Cold: always,
		Next:      func() (Object, bool) { return w.segment(partition, n+1), true },
		Following: func() int64 { return 1 << 40 },
	}
}

// consume takes some turns in each partition at a rate in bytes per second, and returns the bytes that
// were downloaded per byte, and the bytes that were written.
func (w *wideConsumer) consume(rounds int, rate int64) (amplification float64, written int64) {
	fetched, read, stored := w.paced.fetched.Load(), w.Stats().ReadBytes, w.written()
	w.lateSends = 0
	for range rounds * len(w.sent) {
		w.takeTurn(w.next % len(w.sent))
		w.next++
		if w.next%wideResponse == 0 {
			time.Sleep(wideResponse * wideFetch * time.Second / time.Duration(rate))
		}
	}
	return float64(w.paced.fetched.Load()-fetched) / float64(w.Stats().ReadBytes-read), w.written() - stored
}

func (w *wideConsumer) written() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.space.Used + field(w.space, "Thrash", "total").Int()
}

func (w *wideConsumer) takeTurn(p int) {
	began, buf := time.Now(), make([]byte, wideRead)
	for w.sent[p] += wideFetch; w.read[p] < w.sent[p]+wideRead*3/2; w.read[p] += wideRead {
		if err := w.ReadAt(w.t.Context(), w.segment(p, w.read[p]/wideSegment), buf, w.read[p]%wideSegment); err != nil {
			w.t.Fatal(err)
		}
	}
	if time.Since(began) > 0 {
		w.lateSends++
	}
}

// A backfill of any width needs no disk, downloads each byte once, and finds its data ready.
func TestWideBackfill(t *testing.T) {
	for _, c := range []struct {
		partitions, rounds int
		rate, cache        int64
	}{
		{24, 30, 50 * mib, 512 * mib},
		{64, 20, 50 * mib, 512 * mib},
		{64, 20, mib, 512 * mib},
		{200, 10, 50 * mib, mib},
		{1000, 3, 50 * mib, mib},
	} {
		runInBubble(t, fmt.Sprint(c), func(t *testing.T) {
			f := newWideFixture(t, func(o *Options) { o.Size = c.cache })
			w := f.newWideConsumer("t", c.partitions)
			w.consume(max(600/c.partitions, 3), c.rate)

			amplification, written := w.consume(c.rounds, c.rate)
			if amplification > 1.1 || written > 0 || w.lateSends > 0 {
				t.Errorf("%.2f bytes downloaded per byte, %d KiB written, %d late sends", amplification, written>>10, w.lateSends)
			}
			time.Sleep(2 * maxTurnTimeout)
			f.consistent()
		})
	}
}

func TestWideBackfillWithKeepScans(t *testing.T) { bubble(t, testWideBackfillWithKeepScans) }

func testWideBackfillWithKeepScans(t *testing.T) {
	f := newWideFixture(t, func(o *Options) { o.Size, o.KeepScans = 1<<30, true })
	f.newWideConsumer("t", 64).consume(6, 50*mib)
	time.Sleep(2 * maxTurnTimeout)
	before := f.Stats()
	f.newWideConsumer("t", 64).consume(4, 50*mib)
	if after := f.Stats(); after.HitBytes-before.HitBytes != after.ReadBytes-before.ReadBytes {
		t.Errorf("the second consumer needed the store: %+v, before %+v", after, before)
	}
}

// If the kernel reclaims its read-ahead, a turn waits for the store only once.
func TestReclaimedReadAhead(t *testing.T) { bubble(t, testReclaimedReadAhead) }

func testReclaimedReadAhead(t *testing.T) {
	f := newWideFixture(t, func(o *Options) { o.Size = mib })
	w := f.newWideConsumer("t", 400)
	w.consume(3, 50*mib)

	began, buf := time.Now(), make([]byte, 64<<10)
	for off := w.read[0] - 2*wideRead; off < w.read[0]; off += int64(len(buf)) {
		if err := w.ReadAt(t.Context(), w.segment(0, 0), buf, off); err != nil {
			t.Fatal(err)
		}
	}
	if took := time.Since(began); took == 0 || took >= 2*f.recentLatency() {
		t.Errorf("the turn took %v, with a latency of %v", took, f.recentLatency())
	}
}

// A consumer gets the memory of one that has left.
func TestAbandonedWideBackfill(t *testing.T) { bubble(t, testAbandonedWideBackfill) }

func testAbandonedWideBackfill(t *testing.T) {
	f := newWideFixture(t, func(o *Options) { o.Size = mib })
	f.newWideConsumer("first", 600).consume(3, 50*mib)
	w := f.newWideConsumer("second", 64)
	for began := time.Now(); time.Since(began) < 3*scanTimeout; {
		w.consume(1, 50*mib)
	}
	w.consume(5, 50*mib)
	if w.lateSends > 0 {
		t.Errorf("%d late sends", w.lateSends)
	}
}

// Every byte is right although extents are replaced by their unread batches.
func TestWideBackfillHasTheRightBytes(t *testing.T) { bubble(t, testWideBackfillHasTheRightBytes) }

func testWideBackfillHasTheRightBytes(t *testing.T) {
	f := newFixture(t, func(o *Options) { o.Size, o.Buffers, o.FirstFetch = 64<<10, 4*mib, 128<<10 })
	var logs []*testLog
	for i := range 20 {
		logs = append(logs, f.newLog(fmt.Sprint(i, "-"), 1))
	}
	const step = 100_000
	for off := int64(0); off+step <= mib; off += step {
		for _, l := range logs {
			f.read(l.objects[0], l.data, off, step)
			time.Sleep(10 * time.Millisecond)
		}
	}
	time.Sleep(2 * maxTurnTimeout)
	f.consistent()
}
