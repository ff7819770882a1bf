package accident

import (
	"bytes"
	endian "encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/testutil/vfs"
)

// iggyLog replays what the WAL of a replicated Iggy partition does to the files, with the durability
// "persisted" (core/journal/src/partition_journal/segments.rs). It is also the ledger of the messages.
type iggyLog struct {
	n       *node
	files   vfs.Files
	topic   string // as commands name it
	dir     string // below the data directory
	view    int
	batches []batch
	indexed int // the number of batches that are committed
}

func oneIggyServer(p *Plan) {
	p.replicas = 1
	p.backup = noBackup // it supports only Kafka, and the status would say so
}

func newIggyLog(n *node, topic int) *iggyLog {
	l := &iggyLog{n: n, files: n.w.files, topic: fmt.Sprint("0/", topic), dir: fmt.Sprintf("streams/0/topics/%d/partitions/0", topic)}
	n.w.must(n.w.files.MkdirAll(n.path(l.dir + "/prepares-1")))
	return l
}

func (l *iggyLog) path(segment int, suffix string) string {
	return l.n.path(segmentName(l.dir, baseOffset(segment), suffix))
}

// link returns the WAL's own name of a segment.
func (l *iggyLog) link(segment int) string {
	return l.n.path(fmt.Sprintf("%s/prepares-1/segment-%d.log", l.dir, baseOffset(segment)))
}

// segment returns the bytes of a segment.
func (l *iggyLog) segment(segment int) (data []byte) {
	for _, b := range l.batches {
		if int(b.base()/recordsPerSegment) == segment {
			data = append(data, b.data...)
		}
	}
	return data
}

// prepare writes uncommitted batches through the WAL's links, and creates the segments that they need.
func (l *iggyLog) prepare(batches int) {
	for range batches {
		segment := len(l.batches) / batchesPerSegment
		if !l.files.Exists(l.link(segment)) {
			l.append(l.path(segment, ".log"), nil)
			l.n.w.must(l.files.Link(l.path(segment, ".log"), l.link(segment)))
		}

		var b batch
		var values [][]byte
		for i := range recordsPerBatch {
			offset := uint64(len(l.batches)*recordsPerBatch + i)
			value := fmt.Sprintf("%-*s", l.n.w.plan.valueSize, fmt.Sprint("view ", l.view, " offset ", offset))
			b.records = append(b.records, record{offset, value})
			values = append(values, []byte(value))
		}
		b.data = segmenttest.IggyBatch(b.base(), time.Now(), values)

		l.append(l.link(segment), b.data)
		l.batches = append(l.batches, b)
	}
}

// commit indexes all batches. A checkpoint then removes the links of the sealed segments.
func (l *iggyLog) commit() {
	for ; l.indexed < len(l.batches); l.indexed++ {
		b := l.batches[l.indexed]
		const timestampAt = 16
		entry := endian.LittleEndian.AppendUint64(nil, b.base())
		entry = append(entry, b.data[timestampAt:timestampAt+8]...)
		entry = endian.LittleEndian.AppendUint64(entry, uint64(l.indexed%batchesPerSegment*len(b.data)))
		l.append(l.path(l.indexed/batchesPerSegment, ".index"), entry)
	}

	for segment := range l.active() {
		l.n.w.must(l.files.RemoveAll(l.link(segment)))
	}
}

func (l *iggyLog) active() int { return (len(l.batches) - 1) / batchesPerSegment }

// rollBack is a view change. It truncates the uncommitted batches through the links, and leaves all names.
func (l *iggyLog) rollBack() {
	last := l.active()
	l.batches = l.batches[:l.indexed]
	l.view++
	for segment := l.active(); segment <= last; segment++ {
		l.n.w.must(l.files.Truncate(l.link(segment), int64(len(l.segment(segment)))))
	}
}

func (l *iggyLog) produce(batches int) {
	l.prepare(batches)
	l.commit()
}

func (l *iggyLog) awaitUploads() {
	l.n.w.await("the sealed segments of "+l.topic+" are uploaded", func() bool {
		return len(l.n.segments(l.dir)) > l.active() && l.n.hasUploaded(l.dir)
	})
}

// append appends to a file durably, and creates it if necessary.
func (l *iggyLog) append(path string, data []byte) {
	l.n.w.must(l.files.Append(path, data))
	l.n.w.must(l.files.With(path, os.O_RDONLY, vfs.File.Sync))
}

// walRollback lets the WAL fill a segment with uncommitted messages and begin the next one. A view change takes
// them back, and the new primary fills the segment up to the same boundary, and to the same size.
func walRollback(w *world) {
	n := w.addVolume("iggy")
	w.must(errors.Join(w.files.Mkdir(n.path("streams")), w.files.Mkdir(n.path("state")), n.mount()))
	log, probe := newIggyLog(n, 0), newIggyLog(n, 1)

	log.produce(2*batchesPerSegment + batchesPerSegment/2)
	log.awaitUploads()
	if w.plan.evicted > 0 {
		n.evictAll()
	}

	// No event says that a segment will not be uploaded, but the probe's segment is sealed after it.
	log.prepare(batchesPerSegment)
	probe.produce(batchesPerSegment + 1)
	probe.awaitUploads()

	log.rollBack()
	log.produce(2 * batchesPerSegment)
	log.awaitUploads()
	log.checkFiles("the mount")
	log.checkStore()
	w.checkNoProblem()

	n.evictAll()
	log.checkFiles("evict --all")
}

// checkFiles requires that each segment has the committed batches, and no others.
func (l *iggyLog) checkFiles(actor string) {
	for segment := range l.active() + 1 {
		path := l.path(segment, ".log")
		data, err := l.files.ReadFile(path)
		l.n.w.must(err)
		if !bytes.Equal(data, l.segment(segment)) {
			l.n.w.report(removedBatch, "after %s, %s differs from the committed messages", actor, filepath.Base(path))
		}
	}
}

// checkStore requires that `cat` comes to return all sealed segments, and only committed messages.
func (l *iggyLog) checkStore() {
	w := l.n.w
	var committed, printed []record
	for _, b := range l.batches {
		committed = append(committed, b.records...)
	}

	w.await("cat returns the sealed segments", func() bool {
		out := w.catWith(Cat{Topic: l.topic})
		printed = out.records[l.topic+"-0"]
		return out.code == 0 && len(printed) >= l.active()*recordsPerSegment
	})

	uncommitted := slices.DeleteFunc(printed, func(r record) bool { return slices.Contains(committed, r) })
	if len(uncommitted) > 0 {
		w.report(wrong, "cat prints %s that the WAL has taken back", describe(uncommitted))
	}
}
