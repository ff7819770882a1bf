package volume

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/metrics/status"
)

const iggyPartition = "streams/0/topics/0/partitions/0"

// becomeIggy turns the world into that of an Iggy server, with one partition of three segments.
func becomeIggy(w *world) {
	w.close()
	for _, name := range w.listBacking(".") {
		w.do(os.RemoveAll(filepath.Join(w.path, name)))
	}
	w.do(os.MkdirAll(filepath.Join(w.path, iggyPartition, "offsets"), 0o755))
	w.mkdir("metadata")
	w.starts, w.logs = nil, map[uint64][]byte{}
	next := uint64(0)
	for range 3 {
		log, index, end := segmenttest.Iggy(next, 12, 5, 9000)
		w.starts, w.logs[next] = append(w.starts, next), log
		w.write(iggyPartition+"/"+name(next), log)
		w.write(iggyPartition+"/"+segment.FormatBaseOffset(next)+".index", index)
		next = end
	}
	w.open()
}

func iggyUploaded(w *world) {
	becomeIggy(w)
	w.do(w.upload(iggyPartition, 0))
}

func evictIggy(w *world) error { return w.evict(iggyPartition, 0) }

// A segment that the write-ahead log links is uploaded once it is committed, and evicted without the link.
func TestSegmentInIggysWAL(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newWorld(t, 0)
		becomeIggy(w)
		dir := filepath.Join(w.path, iggyPartition)
		link := filepath.Join(dir, "prepares-1/segment-0-0.log")
		nextIndex := filepath.Join(dir, segment.FormatBaseOffset(w.starts[1])+".index")
		w.mkdir(iggyPartition + "/prepares-1")
		w.do(os.Link(filepath.Join(dir, name(0)), link))
		w.do(os.Rename(nextIndex, nextIndex+".tmp"))
		w.wantRefused(w.upload(iggyPartition, 0), status.ReasonInWAL)

		w.do(os.Rename(nextIndex+".tmp", nextIndex))
		w.do(w.upload(iggyPartition, 0))
		w.wantRefused(evictIggy(w), status.ReasonInWAL)

		w.do(os.Remove(link))
		w.do(evictIggy(w))
	})
}

// The index of a segment that Iggy has evicted itself is no hole, and the other segments are not tiered.
func TestPartitionThatIggyTiers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newWorld(t, 0)
		becomeIggy(w)
		w.close()
		w.write(iggyPartition+"/remote.chain", nil)
		w.do(os.Remove(filepath.Join(w.path, iggyPartition, name(0))))
		w.open()

		w.wantRefused(w.upload(iggyPartition, w.starts[1]), layout.TieredByBroker)
		if holes := backing.Holes(w.v.Table.Broker(), iggyPartition, w.listBacking(iggyPartition)); len(holes) > 0 {
			t.Errorf("the holes are %v", holes)
		}
	})
}
