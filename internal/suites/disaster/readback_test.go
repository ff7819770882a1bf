package disaster

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

// recoveredLog is a partition as a broker finds it after a recovery.
type recoveredLog struct {
	name      string
	partition *partition // by topic id; nil if there is no such topic
	start     uint64
	segments  []recoveredSegment
	files     map[string][]byte // all but the segments
}

type recoveredSegment struct {
	segment
	err error // of the read; the batches are then those of the object that the marker names
}

func (s segment) covers(offset uint64) bool { return s.base <= offset && offset < s.end() }

func (o *object) segment() segment { return segment{o.batches[0].base, o.batches} }

func (l *recoveredLog) first() uint64 { return l.segments[0].base }
func (l *recoveredLog) end() uint64   { return l.segments[len(l.segments)-1].end() }

func (l *recoveredLog) batches() (all []*batch) {
	for _, s := range l.segments {
		all = append(all, s.batches...)
	}
	return all
}

func (l *recoveredLog) tip() *batch {
	all := l.batches()
	return all[len(all)-1]
}

// contiguous reports whether the log has records, and all of them are one lineage without a hole.
func (l *recoveredLog) contiguous() bool {
	all := l.batches()
	return len(all) > 0 && l.tip().next == l.end() && slices.Equal(all, l.tip().since(l.first()))
}

// has reports whether a consumer can ask for an offset.
func (l *recoveredLog) has(offset uint64) bool {
	return l != nil && offset >= l.start && slices.ContainsFunc(l.segments, func(s recoveredSegment) bool { return s.covers(offset) })
}

func (l *recoveredLog) String() string {
	if l == nil {
		return "nothing"
	}
	text := fmt.Sprintf("start %d, segments", l.start)
	for _, s := range l.segments {
		text += fmt.Sprintf(" [%d,%d)", s.base, s.end())
	}
	return text
}

// readLogs reads all partitions of a restored directory through its volume.
func (b *broker) readLogs() (logs []*recoveredLog) {
	checkpoint, _ := b.read("", logStartFile) // without it Kafka starts at the first segment
	starts := parseOffsets(checkpoint)
	for _, name := range slices.Sorted(slices.Values(b.list(""))) {
		if strings.HasSuffix(name, "-0") || strings.HasSuffix(name, "-1") {
			logs = append(logs, b.readLog(name, starts[name]))
		}
	}
	return logs
}

func (b *broker) readLog(name string, start uint64) *recoveredLog {
	log := &recoveredLog{name: name, files: map[string][]byte{}}
	for _, file := range slices.Sorted(slices.Values(b.list(name))) {
		if path.Ext(file) == ".log" {
			log.segments = append(log.segments, b.readSegment(name, baseOf(file)))
			continue
		}
		data, err := b.read(name, file)
		b.w.must(err)
		log.files[file] = data
	}
	if len(log.segments) == 0 { // Kafka creates one
		log.segments = []recoveredSegment{{segment: segment{base: start}}}
	}
	log.start = max(start, log.first())
	for _, p := range b.w.partitions {
		if p.name == name && strings.Contains(string(log.files[topicFile]), "topic_id: "+p.topicID) {
			log.partition = p
		}
	}
	b.w.note("%s has %s: %s", b.name, name, log)
	return log
}

// baseOf returns the offset in the name of a segment's file.
func baseOf(file string) (base uint64) {
	_, _ = fmt.Sscanf(path.Base(file), "%20d", &base) // all callers pass such a name
	return base
}

// readSegment reads a segment. The read must return bytes that a producer wrote, and may fail only
// if the segment's object is damaged and has no intact copy in its folder.
func (b *broker) readSegment(dir string, base uint64) recoveredSegment {
	w, s := b.w, recoveredSegment{segment: segment{base: base}}
	before := w.bucket.ledger()
	data, err := b.read(dir, segmentFile(base, ".log"))
	s.err = err
	if err == nil {
		var ok bool
		s.batches, ok = w.bucket.parse(data)
		compacted := slices.ContainsFunc(w.partitions, func(p *partition) bool { return p.name == dir && p.compacted })
		if !ok || (len(data) > 0 && s.batches[0].base != base && !compacted) {
			w.fault(wrongRecords, "%s serves bytes that no producer wrote in %s at %d", b.name, dir, base)
			w.t.FailNow()
		}
		return s
	}
	p, _ := b.volume.Table.PartitionOf(dir)
	for _, stored := range p.Segments() {
		if stored.Start != base {
			continue
		}
		key := b.volume.Table.ObjectKey(stored)
		if o := before[key]; o == nil || o.damage == intact || before.readable(key) {
			w.fault(unreadable, "%s cannot read %s at %d from %s: %v", b.name, dir, base, key, err)
			w.t.FailNow()
		}
		s.batches = before[key].batches
	}
	return s
}
