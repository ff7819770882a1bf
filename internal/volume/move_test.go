package volume

import (
	"os"
	"path/filepath"
	"testing"
)

const movingDir = "t-0.0123456789abcdef0123456789abcdef-future"

// A partition that is moving here is tiered according to the checkpoints that Kafka writes under
// the partition's final name, and stays tiered when its directory gets that name.
func TestMovingPartitionIsTiered(t *testing.T) { bubble(t, testMovingPartitionIsTiered) }

func testMovingPartitionIsTiered(t *testing.T) {
	w := newWorld(t, 0)
	w.mkdir(movingDir)
	next := uint64(0)
	for range 3 {
		w.addSegment(movingDir, &next)
	}
	w.do(os.Remove(filepath.Join(w.path, "t-0")))
	w.reopen()
	for _, start := range w.starts[:2] {
		w.do(w.upload(movingDir, start))
		w.do(w.evict(movingDir, start))
	}
	objects := w.logObjects()
	root := w.dir(".")
	w.do(w.v.Namespace.Rename(root, movingDir, root, "t-0", 0))
	for range 2 {
		for _, start := range w.starts[:2] {
			w.wantState("t-0", start, Remote)
			w.wantContent(w.dir("t-0"), name(start), w.logs[start])
		}
		w.collectAll()
		if got := w.logObjects(); len(got) != len(objects) {
			t.Errorf("the store has %v, had %v", got, objects)
		}
		w.reopen()
	}
}
