//go:build ci

package kafkaapi

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
)

func TestIdlePartitionsCostNoListings(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		const partitions = 100
		for number := range partitions {
			w.replica.Log(fmt.Sprint("t-", number)).Upload(0, 1).Tail(1, 2)
		}
		w.replica.Topic = otherTopicID
		busy := w.replica.Log("u-0")
		w.store()
		c := w.start()
		c.wait = 5 * time.Second
		fetch := func() { c.fetchAll("t", slices.Repeat([]int64{2}, partitions)...) }

		// The packs of earlier backups are deleted, so that the volume's listing stays on one page.
		var packs []string
		lists := func(wait func()) int64 {
			before := w.Count("list")
			for range 6 * time.Minute / c.wait {
				end := uint64(len(busy.Pieces))
				busy.Tail(end, end+1)
				w.remove(packs...)
				_, packs = w.replica.Backup()
				w.replica.Claim(0)
				wait()
			}
			return int64(w.Count("list") - before)
		}
		time.Sleep(time.Second)
		without := lists(func() {
			c.metadata() // without any client, the server would not poll
			time.Sleep(c.wait)
		})
		fetch()
		with := lists(fetch)

		t.Logf("%d LISTs with the consumer, and %d without it", with, without)
		if with > without*11/10 {
			t.Fail()
		}
	})
}

func TestLongLogIsExtended(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		const segments = 3000
		l := w.replica.Log("t-0")
		for offset := range uint64(segments) {
			l.Upload(offset, offset+1)
		}
		w.store()
		c := w.start()
		c.expect(segments-1, segments, nil)

		cost := func(end int64) (keys, bytes int64) {
			keys, bytes = w.meter.Keys.Load(), w.meter.Bytes.Load()
			time.Sleep(pollInterval)
			c.expect(segments, end, nil)
			return w.meter.Keys.Load() - keys, w.meter.Bytes.Load() - bytes
		}
		l.Tail(segments, segments+5)
		w.replica.Backup()
		if keys, bytes := cost(segments + 5); keys > 50 || bytes > 10_000 {
			t.Errorf("a new piece has cost %d listed keys and %d bytes", keys, bytes)
		}

		l.Upload(segments, segments+10).Pieces = nil
		w.store()
		if keys, _ := cost(segments + 10); keys > 50 {
			t.Errorf("a new segment has cost %d listed keys", keys)
		}
		c.expect(segments-400, segments+10, nil)
	})
}

// longTail adds a partition whose pieces each have 64 records of 100 KB. It returns their total
// size.
func (w *world) longTail(name string, pieces int, producer int64) int64 {
	log := newWriter(w.replica.Log(name))
	for range pieces {
		for range 64 {
			log.send(producer, false, 100_000, 1000)
			if producer != noProducer {
				log.end(producer, kafka.Commit, 1000)
			}
		}
		log.backUp()
	}
	return int64(len(log.active))
}

// The consumer takes 2 MB/s, and one piece of each partition does not fit into the memory.
func TestSlowConsumerOfTails(t *testing.T) {
	for producer, end := range map[int64]int64{noProducer: 64, 1: 128} {
		inBubble(t, func(t *testing.T, w *world) {
			offsets := make([]int64, 12)
			var size int64
			for number := range offsets {
				size += w.longTail(fmt.Sprint("t-", number), 1, producer)
			}
			w.store()
			w.delayReads("", 30*time.Millisecond)
			c := w.start()
			c.committed = true

			for slices.Min(offsets) < end {
				for i, p := range c.fetchAll("t", offsets...) {
					_, offsets[i] = c.decode(p, offsets[i])
					time.Sleep(time.Duration(len(p.RecordBatches)) * time.Second / 2e6)
				}
			}

			ratio := float64(w.meter.Bytes.Load()) / float64(size)
			t.Logf("%.2f bytes downloaded per byte", ratio)
			if ratio > 1.2 {
				t.Fail()
			}
		})
	}
}

func TestDownloadsForTheStableOffset(t *testing.T) {
	for producer, want := range map[int64]struct{ end, passes int64 }{noProducer: {3 * 64, 0}, 1: {3 * 128, 1}} {
		inBubble(t, func(t *testing.T, w *world) {
			size := w.longTail("t-0", 3, producer)
			w.store()
			c := w.start()
			c.committed = true

			c.wantOffset(latestOffset, want.end)
			time.Sleep(2 * time.Minute)
			c.wantOffset(latestOffset, want.end)
			if got := w.meter.Bytes.Load(); got > want.passes*size+100_000 {
				t.Errorf("the server has downloaded %d bytes of a tail with %d", got, size)
			}
		})
	}
}
