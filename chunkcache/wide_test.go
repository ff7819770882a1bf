//go:build ci

package chunkcache

import (
	"context"
	"fmt"
	"testing"
	"time"
)

// These are Kafka's and the kernel's sizes, divided by two.
const (
	wideFetch    = 512 << 10 // of one partition; it ends within a batch
	wideRead     = 32 << 10
	wideBatch    = 30_000
	wideSegment  = 350 * wideBatch
	wideResponse = 50 // partitions
	wideHeader   = 17
)

// wideConsumer reads partitions in turn, as Kafka does with direct reads.
type wideConsumer struct {
	pacedFixture
	topic string
	sent  []int64 // the position in each partition
	next  int
	// lateSends and lateLookups count the turns and the lookups that have waited for the store.
	lateSends, lateLookups int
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
	w := &wideConsumer{pacedFixture: f, topic: topic, sent: make([]int64, partitions)}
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
		if _, err := f.Lookup(f.t.Context(), w.segment(p, 0), make([]byte, wideHeader), 0); err != nil {
			f.t.Fatal(err)
		}
	}
	return w
}

func (w *wideConsumer) segment(partition int, n int64) Object {
	return Object{
		Key: fmt.Sprint(w.topic, partition, "/", n), Size: wideSegment, Cold: always,
		Index: func(context.Context) (starts []int64, _ error) {
			for off := int64(0); off < wideSegment; off += wideBatch {
				starts = append(starts, off)
			}
			return starts, nil
		},
		Next:      func() (Object, bool) { return w.segment(partition, n+1), true },
		Following: func() int64 { return 1 << 40 },
	}
}

// consume takes some turns in each partition at a rate in bytes per second, and returns the bytes that
// were downloaded per byte, and the bytes that were written.
func (w *wideConsumer) consume(rounds int, rate int64) (amplification float64, written int64) {
	fetched, stored := w.paced.fetched.Load(), w.written()
	w.lateSends, w.lateLookups = 0, 0
	consumed := int64(0)
	for range rounds * len(w.sent) {
		if w.next%min(wideResponse, len(w.sent)) == 0 {
			time.Sleep(time.Duration(min(wideResponse, len(w.sent))) * wideFetch * time.Second / time.Duration(rate))
			w.lookUpAll()
		}
		consumed += w.takeTurn(w.next % len(w.sent))
		w.next++
	}
	return float64(w.paced.fetched.Load()-fetched) / float64(consumed), w.written() - stored
}

// lookUpAll makes the lookups of one fetch, which Kafka also does for the partitions that do not fit into
// the response. The index leads to the batch before the wanted one.
func (w *wideConsumer) lookUpAll() {
	header := make([]byte, wideHeader)
	for p, sent := range w.sent {
		began := time.Now()
		o, off := w.segment(p, sent/wideSegment), sent%wideSegment
		for _, at := range []int64{max(0, off-wideBatch), off} {
			if w.TryReadAt(o, header, at) {
				continue
			}
			if _, err := w.Lookup(w.t.Context(), o, header, at); err != nil {
				w.t.Fatal(err)
			}
		}
		if time.Since(began) > 0 {
			w.lateLookups++
		}
	}
}

func (w *wideConsumer) written() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.space.Used + field(w.space, "Thrash", "total").Int()
}

// takeTurn makes the send of one partition, and returns the size of its whole batches.
func (w *wideConsumer) takeTurn(p int) (consumed int64) {
	began, buf := time.Now(), make([]byte, wideRead)
	o, start := w.segment(p, w.sent[p]/wideSegment), w.sent[p]%wideSegment
	end := min(start+wideFetch, wideSegment)
	for off := start; off < end; off += wideRead {
		if err := w.ReadAt(w.t.Context(), o, buf[:min(wideRead, end-off)], off); err != nil {
			w.t.Fatal(err)
		}
	}
	if time.Since(began) > 0 {
		w.lateSends++
	}

	consumed = (end - start) / wideBatch * wideBatch
	w.sent[p] += consumed
	return consumed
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
		{1000, 3, 50 * mib, 64 * mib},
	} {
		runInBubble(t, fmt.Sprint(c), func(t *testing.T) {
			f := newWideFixture(t, func(o *Options) { o.Size = c.cache })
			w := f.newWideConsumer("t", c.partitions)
			w.consume(max(600/c.partitions, 3), c.rate)

			amplification, written := w.consume(c.rounds, c.rate)
			if amplification > 1.1 || written > 0 || w.lateSends > 0 || w.lateLookups > 0 {
				t.Errorf("%.2f bytes downloaded per byte, %d KiB written, %d late sends, %d late lookups", amplification, written>>10, w.lateSends, w.lateLookups)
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

// A turn whose data is no longer in memory waits for the store only once.
func TestRepeatedTurn(t *testing.T) { bubble(t, testRepeatedTurn) }

func testRepeatedTurn(t *testing.T) {
	f := newWideFixture(t, func(o *Options) { o.Size = 64 * mib })
	w := f.newWideConsumer("t", 400)
	w.consume(4, 50*mib)

	began := time.Now()
	w.sent[0] -= 2 * wideFetch / wideBatch * wideBatch
	w.takeTurn(0)
	if took := time.Since(began); took == 0 || took >= 2*f.recentLatency() {
		t.Errorf("the turn took %v, with a latency of %v", took, f.recentLatency())
	}
}

// A consumer gets the memory of one that has left.
func TestAbandonedWideBackfill(t *testing.T) { bubble(t, testAbandonedWideBackfill) }

func testAbandonedWideBackfill(t *testing.T) {
	f := newWideFixture(t, func(o *Options) { o.Size = 64 * mib })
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
