package kafkaapi

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
)

// Small fetches download each byte about once: from segments, from more pieces than fit into memory,
// and in a transaction that spans all of them.
func TestBytesDownloaded(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.memory = 4 << 20
		var size int
		for _, name := range []string{"t-0", "t-1", "t-2", "t-3"} {
			log := newWriter(w.replica.Log(name))
			for i := range 300 {
				log.send(noProducer, false, 10_000, 1000)
				if i == 99 || i == 299 {
					size += len(log.active)
				}
				if i == 99 {
					log.roll()
				} else if i%100 == 99 {
					log.backUp()
				}
			}
		}
		w.store()
		c := w.start()
		c.committed, c.limit = true, 100_000

		before := w.meter.Bytes.Load()
		offsets := make([]int64, 4)
		for range 400 {
			for i, p := range c.fetchAll("t", offsets...) {
				_, offsets[i] = c.decode(p, offsets[i])
			}
			if slices.Min(offsets) == 300 {
				break
			}
		}
		if got := w.meter.Bytes.Load() - before; slices.Min(offsets) != 300 || got > int64(size)*12/10 {
			t.Errorf("the consumer has reached the offsets %v, and the server has downloaded %d bytes for %d", offsets, got, size)
		}
	})
}

// Neither the pieces nor the responses of all consumers fit into the memory.
func TestManyConsumersOfTails(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		const consumers, records = 12, 10
		w.memory, w.server.Memory = 4<<20, 2<<20
		var size int64
		for number := range consumers {
			log := newWriter(w.replica.Log(fmt.Sprint("t-", number)))
			for range records {
				log.send(noProducer, false, 100_000, 1000)
			}
			log.backUp()
			size += int64(len(log.active))
		}
		w.store()
		first := w.start()

		var running sync.WaitGroup
		for number := range consumers {
			running.Go(func() {
				c := first.another()
				offsets := slices.Repeat([]int64{records}, consumers)
				for offsets[number] = 0; offsets[number] < records; {
					_, offsets[number] = c.decode(c.fetchAll("t", offsets...)[number], offsets[number])
					time.Sleep(time.Millisecond)
				}
			})
		}
		running.Wait()

		if got := w.meter.Bytes.Load(); got > size*12/10 {
			t.Errorf("the server has downloaded %d bytes for %d", got, size)
		}
	})
}

// The first records after a seek need the index, and one range of the segment.
func TestSeekWaitsForTwoRequests(t *testing.T) {
	for _, valueSize := range []int{5_000, 200_000} {
		inBubble(t, func(t *testing.T, w *world) {
			log := newWriter(w.replica.Log("t-0"))
			for len(log.active) < 4<<20 {
				log.send(noProducer, false, valueSize, 1000, 1000)
			}
			log.roll()
			w.store()
			c, end := w.start(), int64(log.next)
			c.wantOffset(latestOffset, end)

			const latency = 30 * time.Millisecond
			w.SetHook(func(_ context.Context, op, _ string) error {
				if op == "get" {
					time.Sleep(latency)
				}
				return nil
			})
			began, middle := time.Now(), end/4*2 // the first offset of a batch
			records, next := c.decode(c.fetch(middle), middle)
			if took := time.Since(began); len(records) == 0 || took > 2*latency {
				t.Errorf("got %d records of %d bytes after %v", len(records), valueSize, took)
			}
			c.expect(next, end, nil)
		})
	}
}

func TestLongTransactionIsSearchedOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.memory = 1 << 20 // the pieces do not fit
		log := newWriter(w.replica.Log("t-0"))
		for range 40 {
			log.send(1, false, 100_000, 1000)
			log.backUp()
		}
		log.end(1, kafka.Abort, 1000)
		log.backUp()
		w.store()
		c := w.start()
		c.committed = true

		c.wantRecords(0, nil, 41)
		// The last stable offset, the marker and the consumer each need one pass.
		if got, size := w.meter.Bytes.Load(), int64(len(log.active)); got > 4*size {
			t.Errorf("the server has downloaded %d bytes for %d", got, size)
		}
	})
}

// A consumer that is far behind does not wait until the server has read the tail.
func TestBackfillDoesNotReadTheTail(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		log := newWriter(w.replica.Log("t-0"))
		log.send(noProducer, false, 0, 1000)
		log.roll()
		log.send(noProducer, false, 1<<20, 1000)
		log.backUp()
		w.store()
		c := w.start()
		c.committed = true

		p := c.fetch(0)
		if got := w.meter.Bytes.Load(); len(p.RecordBatches) == 0 || p.LastStableOffset != 2 || got > 1<<19 {
			t.Errorf("got %+v after a download of %d bytes", p, got)
		}
	})
}
