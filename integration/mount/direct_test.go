//go:build system

package mount

import (
	"bytes"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// The segments of a plain fixture have batchesPerSegment batches of one size.
const (
	batchesPerSegment = 8
	recordsPerBatch   = 5
)

// keepLocal leaves all evictions to the test. The records of a plain fixture are years old.
const keepLocal = "[retention]\ndefault_local_retention_age = \"unlimited\"\n"

// inBothWriteModes runs a test on a mount with the write-back cache, and on a mount without it.
func inBothWriteModes(t *testing.T, topics []string, test func(p *fixture.Plain)) {
	t.Parallel()
	for _, mode := range []string{"through", "writeback"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			p := fixture.NewPlain(t, fixture.WithWriteMode(fixture.FSStore(t), mode), keepLocal, topics...)
			p.MountAs(mode)
			test(p)
		})
	}
}

// sealedIn returns the segments of a topic without the active one.
func sealedIn(p *fixture.Plain, topic string) []string {
	return p.SegmentsIn(topic)[:fixture.SegmentsPerPartition-1]
}

// Kafka's descriptor of a segment has O_DIRECT for as long as the segment is evicted. The descriptors of
// other programs never get the flag.
func TestDirectFollowsTheSegment(t *testing.T) {
	inBothWriteModes(t, []string{"a", "b"}, func(p *fixture.Plain) {
		a := sealedIn(p, "a")
		b := sealedIn(p, "b")
		active := p.SegmentsIn("a")[len(a)]
		other := startWithClass(p, "org/example/Tool.class")
		other.open(a...)
		kafka := startKafka(p)
		kafka.serve()

		p.Evict("--topic", "a")
		kafka.awaitDirect(true, a...)
		kafka.verify(a...)
		if kafka.isDirect(active) || kafka.isDirect(b[0]) || other.isDirect(a[0]) {
			p.T.Error("a local segment or another program has O_DIRECT")
		}

		// The next daemon must know the broker without another open.
		p.KillDaemon()
		p.Evict("--topic", "b")
		kafka.awaitDirect(true, b...)
		kafka.verify(b...)

		_, err := p.Daemon.Do(p.Ctx, "rehydrate", "--topic", "a", p.BackingDir)
		p.Must(err)
		kafka.awaitDirect(false, a...)
		kafka.verify(a...)
		if !kafka.isDirect(b[0]) {
			p.T.Error("an evicted segment has lost O_DIRECT")
		}
	})
}

// A broker that starts, and one that opens a segment again, get the flag before they read.
func TestDirectAfterOpen(t *testing.T) {
	inBothWriteModes(t, []string{"a"}, func(p *fixture.Plain) {
		evicted := sealedIn(p, "a")
		p.Evict()
		kafka := startKafka(p)
		kafka.serve()
		kafka.awaitDirect(true, evicted...)

		kafka.must(brokerCall{Thread: otherThread, Op: "close", Path: evicted[0]})
		kafka.open(evicted[0])
		kafka.awaitDirect(true, evicted[0])
		kafka.verify(evicted...)
	})
}

// A follower truncates an evicted segment and appends at once, so its first writes can still have O_DIRECT.
// The page cache has the segment's old bytes.
func TestDirectEndsWithATruncation(t *testing.T) {
	keptBatches := map[string]int{"emptied": 0, "shortened": 3}
	inBothWriteModes(t, []string{"emptied", "shortened"}, func(p *fixture.Plain) {
		kafka := startKafka(p)
		kafka.serve()
		p.Evict()

		for topic, kept := range keptBatches {
			all := p.SegmentsIn(topic)
			name := all[1]
			kafka.awaitDirect(true, name)
			p.VerifySegment(name)

			size := kept * len(p.Logs[name]) / batchesPerSegment
			kafka.deleteSegments(all[2:]...)
			kafka.must(brokerCall{Thread: fetcherThread, Op: "truncate", Path: name, Off: int64(size)})
			p.Logs[name] = p.Logs[name][:size]

			next := p.BaseOffsets[1] + uint64(kept*recordsPerBatch)
			appendBatches := func() {
				for range 4 {
					var batch []byte
					batch, _, next = segmenttest.Kafka(next, 1, recordsPerBatch, 700)
					kafka.append(name, batch)
				}
			}
			appendBatches()
			kafka.verify(name)
			kafka.awaitDirect(false, name)
			appendBatches()
			kafka.verify(name)

			kafka.must(brokerCall{Thread: otherThread, Op: "sync", Path: name})
			p.VerifySegment(name)
			if !bytes.Equal(p.Read(name), p.Logs[name]) {
				p.T.Errorf("the backing file of %s has other bytes", name)
			}
		}
	})
}
