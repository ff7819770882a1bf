//go:build ci

package iggy

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/iggyserver"
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// The two kinds of payload have the same length, so a refilled segment has its former size.
const (
	committed = "committed"
	discarded = "discarded"
)

// TestWALRollbackAcrossRoll replays what the WAL of a replicated partition does to its files
// (core/journal/src/partition_journal/segments.rs in apache/iggy). It writes uncommitted messages
// across a roll and takes them back after a view change. The new primary then fills the segment up to
// the same boundary. A plain directory gets the same operations.
func TestWALRollbackAcrossRoll(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"writeback", "through"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			testWALRollbackAcrossRoll(t, mode)
		})
	}
}

func testWALRollbackAcrossRoll(t *testing.T, mode string) {
	m := newMounted(t, iggyserver.Config{}, fmt.Sprintf("writes = %q", mode))
	m.serve()
	m.do(iggyserver.Request{Do: "create", Topic: 0})
	m.stop()

	control := &wal{world: m.world, dir: t.TempDir()}
	control.replayRollback(func(string) {})
	control.checkpoint()

	w := &wal{world: m.world, dir: m.partition(0)}
	w.replayRollback(func(step string) {
		m.evict() // uploads all that the mount regards as sealed
		m.wantNoProblem(step)
		if n := strings.Count(m.cat(), discarded); n > 0 {
			t.Errorf("%s, cat prints %d discarded messages", step, n)
		}
	})

	m.awaitUploads(2) // the records show the commit
	w.checkpoint()
	if n := m.evict(); n != 2 {
		t.Errorf("%d segments are evicted: %+v", n, m.segments(0))
	}
	m.wantNoProblem("after the checkpoint")

	var want strings.Builder
	for offset := range uint64(200) {
		fmt.Fprintf(&want, "%s\n", walPayload(committed, offset))
	}
	if got := m.cat(); got != want.String() {
		t.Errorf("cat prints %d committed and %d discarded messages", strings.Count(got, committed), strings.Count(got, discarded))
	}

	m.remount()
	for _, start := range []uint64{0, 100, 200} {
		if got := w.read(start); !bytes.Equal(got, control.read(start)) {
			t.Errorf("segment %d differs from the plain directory's, with %d discarded messages", start, bytes.Count(got, []byte(discarded)))
		}
	}
}

// cat returns the payloads that the store has of topic 0.
func (m *mounted) cat() string {
	m.t.Helper()
	return m.tierfs("cat", "--config", m.daemon.Config(), "--format", "raw", "0/0")
}

// A wal writes the segments of a partition through hard links in its own directory.
type wal struct {
	*world
	dir   string   // of the partition
	links []string // by generation
	tail  *os.File
	size  int64  // of tail
	next  uint64 // the offset of the next message
	start uint64 // the base offset of tail

	records    []byte // of the operations since the last checkpoint
	op, commit uint64
}

// replayRollback leaves segments at the offsets 0, 100 and 200, of which the last two have links. It
// calls observe after each step.
func (w *wal) replayRollback(observe func(step string)) {
	defer func() { _ = w.tail.Close() }() // after a failure, it would keep the mount busy
	w.must(os.MkdirAll(filepath.Join(w.dir, "prepares-1"), 0o755))
	w.roll()
	w.append(committed, 100)
	w.roll()
	w.checkpoint()
	w.append(committed, 50)
	before := *w

	w.append(discarded, 50)
	w.roll()
	w.append(discarded, 20)
	observe("after the uncommitted roll")

	w.must(w.tail.Close())
	var err error
	w.tail, err = os.OpenFile(before.links[len(before.links)-1], os.O_RDWR, 0)
	w.must(err)
	w.must(w.tail.Truncate(before.size))
	w.must(w.tail.Sync())
	w.size, w.next, w.start, w.op = before.size, before.next, before.start, before.op
	w.writeRecords(before.records)
	observe("after the rollback")

	w.append(committed, 50)
	w.roll()
	w.append(committed, 20)
	w.must(w.tail.Close())
	observe("after the second roll")
}

func (w *wal) public(start uint64) string { return filepath.Join(w.dir, backing.SegmentName(start)) }

func (w *wal) read(start uint64) []byte {
	w.t.Helper()
	content, err := os.ReadFile(w.public(start))
	w.must(err)
	return content
}

// roll begins a segment at the next offset, in place of one that a rollback has left there.
func (w *wal) roll() {
	w.t.Helper()
	public := w.public(w.next)
	if info, err := os.Stat(public); err == nil && info.Size() > 0 {
		w.must(os.Remove(public))
	}

	file, err := os.OpenFile(public, os.O_RDWR|os.O_CREATE, 0o644)
	w.must(err)
	link := filepath.Join(w.dir, "prepares-1", fmt.Sprintf("segment-%d-%d.log", len(w.links), w.next))
	w.must(os.Link(public, link))
	w.links = append(w.links, link)

	if w.tail != nil {
		w.must(w.tail.Close())
	}
	w.tail, w.size, w.start = file, 0, w.next
}

// append writes messages in batches of ten.
func (w *wal) append(kind string, count int) {
	w.t.Helper()
	for range count / 10 {
		var payloads [][]byte
		for i := range uint64(10) {
			payloads = append(payloads, walPayload(kind, w.next+i))
		}
		batch := segmenttest.IggyBatch(w.next, segmenttest.Time(w.next), payloads)

		_, err := w.tail.WriteAt(batch, w.size)
		w.must(err)
		w.size += int64(len(batch))
		w.next += 10

		w.op++
		w.writeRecords(append(w.records, segmenttest.IggyRecord(w.op, w.commit, w.start)...))
		if kind == committed {
			w.commit = w.op
		}
	}
	w.must(w.tail.Sync())
}

func (w *wal) writeRecords(records []byte) {
	w.t.Helper()
	w.records = records
	w.must(os.WriteFile(filepath.Join(w.dir, "prepares-1/prepares-0.wal"), records, 0o644))
}

// checkpoint flushes, which creates the indexes, and removes all links but that of the last segment.
func (w *wal) checkpoint() {
	w.t.Helper()
	for start := uint64(0); start <= w.start; start += 100 {
		index := binary.LittleEndian.AppendUint64(nil, start)
		index = binary.LittleEndian.AppendUint64(index, uint64(segmenttest.Time(start).UnixMicro()))
		index = binary.LittleEndian.AppendUint64(index, 0)
		w.must(os.WriteFile(strings.TrimSuffix(w.public(start), ".log")+".index", index, 0o644))
	}

	w.writeRecords(nil)
	for _, link := range w.links[:len(w.links)-1] {
		w.must(os.RemoveAll(link)) // an earlier checkpoint may have removed it
	}
}

func walPayload(kind string, offset uint64) []byte {
	return fmt.Appendf(nil, "%s %0200d", kind, offset)
}
