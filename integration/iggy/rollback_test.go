//go:build ci

package iggy

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/iggyserver"
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/metrics/status"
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
	for name, c := range map[string]rollbackCase{
		"later names stay":     {mode: "writeback"},
		"later names unlinked": {mode: "through", unlinksLater: true, awaitsRetry: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c.run(t)
		})
	}
}

type rollbackCase struct {
	mode         string
	unlinksLater bool // only newer versions of the WAL unlink the later segments during the rollback
	awaitsRetry  bool // wait for the daemon's own upload after the checkpoint
}

func (c rollbackCase) run(t *testing.T) {
	m := newMounted(t, iggyserver.Config{}, fmt.Sprintf("writes = %q", c.mode))
	m.serve()
	m.do(iggyserver.Request{Do: "create", Topic: 0})
	m.stop()

	control := &wal{world: m.world, dir: t.TempDir()}
	control.replayRollback(c.unlinksLater, func(string) {})
	control.checkpoint()

	w := &wal{world: m.world, dir: m.partition(0)}
	w.replayRollback(c.unlinksLater, func(step string) {
		m.evict() // uploads all that the mount regards as sealed
		m.wantNoProblem(step)
		if n := strings.Count(m.cat(), discarded); n > 0 {
			t.Errorf("%s, cat prints %d discarded messages", step, n)
		}
	})

	w.checkpoint()
	if c.awaitsRetry {
		m.must(wait.Until(m.ctx, func() (bool, error) { return m.segments(0)[1].Object != "", nil }))
	}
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

func (m *mounted) wantNoProblem(step string) {
	m.t.Helper()
	var s status.Status
	m.must(json.Unmarshal([]byte(m.tierfs("status", "--json", m.point)), &s))
	if len(s.Problems) > 0 {
		m.t.Errorf("%s, the status has %+v", step, s.Problems)
	}
}

// A wal writes the segments of a partition through hard links in its own directory.
type wal struct {
	*world
	dir   string   // of the partition
	links []string // by generation
	tail  *os.File
	size  int64  // of tail
	next  uint64 // the offset of the next message
}

// replayRollback leaves segments at the offsets 0, 100 and 200, of which the last two have links. It
// calls observe after each step.
func (w *wal) replayRollback(unlinksLater bool, observe func(step string)) {
	defer func() { _ = w.tail.Close() }() // after a failure, it would keep the mount busy
	w.must(os.MkdirAll(filepath.Join(w.dir, "prepares-1"), 0o755))
	w.roll()
	w.append(committed, 100)
	w.roll()
	w.checkpoint()
	w.append(committed, 50)
	link, size, next := w.links[len(w.links)-1], w.size, w.next

	w.append(discarded, 50)
	w.roll()
	w.append(discarded, 20)
	observe("after the uncommitted roll")

	if unlinksLater {
		w.must(os.Remove(w.public(200)))
	}
	w.must(w.tail.Close())
	var err error
	w.tail, err = os.OpenFile(link, os.O_RDWR, 0)
	w.must(err)
	w.must(w.tail.Truncate(size))
	w.must(w.tail.Sync())
	w.size, w.next = size, next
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

	index := binary.LittleEndian.AppendUint64(nil, w.next)
	index = binary.LittleEndian.AppendUint64(index, uint64(segmenttest.Time(w.next).UnixMicro()))
	index = binary.LittleEndian.AppendUint64(index, 0)
	w.must(os.WriteFile(strings.TrimSuffix(public, ".log")+".index", index, 0o644))

	if w.tail != nil {
		w.must(w.tail.Close())
	}
	w.tail, w.size = file, 0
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
	}
	w.must(w.tail.Sync())
}

// checkpoint removes all links but that of the last segment.
func (w *wal) checkpoint() {
	w.t.Helper()
	for _, link := range w.links[:len(w.links)-1] {
		w.must(os.RemoveAll(link)) // an earlier checkpoint may have removed it
	}
}

func walPayload(kind string, offset uint64) []byte {
	return fmt.Appendf(nil, "%s %0200d", kind, offset)
}
