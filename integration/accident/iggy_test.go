//go:build system

package accident

import (
	"bytes"
	endian "encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// iggyLog replays what the WAL of a replicated Iggy partition does to the files, with the durability
// "persisted" (core/journal/src/partition_journal/segments.rs). It is also the ledger of the messages.
type iggyLog struct {
	n       *node
	topic   string // as commands name it
	dir     string // below the data directory
	view    int
	batches []batch
	indexed int // the number of batches that are committed
}

func oneIggyServer(p *plan) {
	p.replicas = 1
	p.backup = noBackup // it supports only Kafka, and the status would say so
}

func newIggyLog(n *node, topic int) *iggyLog {
	l := &iggyLog{n: n, topic: fmt.Sprint("0/", topic), dir: fmt.Sprintf("streams/0/topics/%d/partitions/0", topic)}
	n.w.must(os.MkdirAll(n.path(l.dir+"/prepares-1"), 0o755))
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
		_, err := os.Stat(l.link(segment))
		if err != nil {
			l.n.w.must(appendTo(l.path(segment, ".log"), nil))
			l.n.w.must(os.Link(l.path(segment, ".log"), l.link(segment)))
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

		l.n.w.must(appendTo(l.link(segment), b.data))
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
		l.n.w.must(appendTo(l.path(l.indexed/batchesPerSegment, ".index"), entry))
	}

	for segment := range l.active() {
		l.n.w.must(os.RemoveAll(l.link(segment)))
	}
}

func (l *iggyLog) active() int { return (len(l.batches) - 1) / batchesPerSegment }

// rollBack is a view change. It truncates the uncommitted batches through the links, and leaves all names.
func (l *iggyLog) rollBack() {
	last := l.active()
	l.batches = l.batches[:l.indexed]
	l.view++
	for segment := l.active(); segment <= last; segment++ {
		l.n.w.must(os.Truncate(l.link(segment), int64(len(l.segment(segment)))))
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

// appendTo appends to a file durably, and creates it if necessary.
func appendTo(path string, data []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Sync(), f.Close())
}

// walRollback lets the WAL fill a segment with uncommitted messages and begin the next one. A view change takes
// them back, and the new primary fills the segment up to the same boundary, and to the same size.
func walRollback(w *world) {
	w.t.Cleanup(w.close)
	n := w.addVolume("iggy")
	w.must(errors.Join(os.Mkdir(n.path("streams"), 0o755), os.Mkdir(n.path("state"), 0o755), n.mount()))
	log, probe := newIggyLog(n, 0), newIggyLog(n, 1)

	log.produce(2*batchesPerSegment + batchesPerSegment/2)
	log.awaitUploads()
	if w.plan.evicted > 0 {
		n.tierfs("evict", "--all", n.dir)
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

	n.tierfs("evict", "--all", n.dir)
	log.checkFiles("evict --all")
}

// checkFiles requires that each segment has the committed batches, and no others.
func (l *iggyLog) checkFiles(actor string) {
	for segment := range l.active() + 1 {
		path := l.path(segment, ".log")
		data, err := os.ReadFile(path)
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
		r := l.n.tierfs("cat", "--from", w.store.URL(), l.topic)
		printed = nil
		for line := range strings.Lines(r.Stdout) {
			var message record
			w.must(json.Unmarshal([]byte(line), &message))
			printed = append(printed, message)
		}
		return r.Code == 0 && len(printed) >= l.active()*recordsPerSegment
	})

	uncommitted := slices.DeleteFunc(printed, func(r record) bool { return slices.Contains(committed, r) })
	if len(uncommitted) > 0 {
		w.report(wrong, "cat prints %s that the WAL has taken back", describe(uncommitted))
	}
}
