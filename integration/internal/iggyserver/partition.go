package iggyserver

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment"
)

// partition is partition 0 of a topic.
type partition struct {
	*server
	ring    *ring
	topic   int
	created uint64 // the revision of the metadata that created the topic
	dir     string
	refused bool // the startup has found a fault

	mu        sync.Mutex // guards what follows; not held while a poll reads
	segments  []*segmentFiles
	wal       wal
	unflushed []writtenBatch
	consumed  uint64          // the offset after the consumer's last message
	readers   []*segmentFiles // those that are open for polls, the last used one last
}

// segmentFiles is one segment.
type segmentFiles struct {
	start, next uint64 // next: the offset after its last message
	size        int64
	index       []byte
	reader      *os.File // nil: not open for polls
}

// writtenBatch is a batch that is in its segment, but not yet in the index.
type writtenBatch struct {
	in             *segmentFiles
	offset, time   uint64
	position, size int64
	count          int
}

func (p *partition) locked(do func() error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return do()
}

func (p *partition) path(start uint64, suffix string) string {
	return filepath.Join(p.dir, segment.FormatBaseOffset(start)+suffix)
}

func (p *partition) last() *segmentFiles { return p.segments[len(p.segments)-1] }

// begin makes a new segment the last one. The segment has no index yet.
func (p *partition) begin(start uint64) error {
	p.segments = append(p.segments, &segmentFiles{start: start, next: start})
	return touch(p.path(start, ".log"))
}

// touch opens a file for writing, and creates it if necessary.
func touch(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	return f.Close()
}

// send appends messages through the write-ahead log, and flushes them when that is due.
func (p *partition) send(r Request, reply *Reply) error {
	now := cmp.Or(r.Time, uint64(time.Now().UnixMicro()))
	for _, count := range split(r.Count, r.Batch) {
		if full := p.last(); full.size >= p.SegmentSize {
			if err := p.begin(full.next); err != nil {
				return err
			}
		}

		s := p.last()
		batch := p.newBatch(r.Life, s.next, count, now)
		if err := p.prepare(s, batch); err != nil {
			return err
		}
		p.unflushed = append(p.unflushed, writtenBatch{s, s.next, now, s.size, int64(len(batch)), count})
		s.size += int64(len(batch))
		s.next += uint64(count)
		reply.Count += count
		reply.Next = s.next

		if err := p.commit(); err != nil {
			return err
		}
	}
	return nil
}

// commit does what the durability requires before the server acknowledges a batch.
func (p *partition) commit() error {
	if p.Persisted {
		return errors.Join(p.publish(), p.flush())
	}

	count, size := 0, int64(0)
	for _, b := range p.unflushed {
		count += b.count
		size += b.size
	}
	if count < p.SaveEvery && size < 1<<20 && p.last().size < p.SegmentSize {
		return nil
	}
	return p.flush()
}

// flush gives each segment with unflushed batches an index entry. It creates the index that follows a full segment.
func (p *partition) flush() error {
	var indexed *segmentFiles
	for _, b := range p.unflushed {
		if b.in != indexed {
			indexed = b.in
			if err := p.addEntry(b); err != nil {
				return err
			}
		}
		if b.position+b.size >= p.SegmentSize {
			if err := p.rotate(b.in.next); err != nil {
				return err
			}
		}
	}
	p.unflushed = nil
	return nil
}

func (p *partition) addEntry(b writtenBatch) error {
	f, err := os.OpenFile(p.path(b.in.start, ".index"), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	entry := appendEntry(nil, b.offset, uint64(b.position), b.time)
	err = p.ring.write(f, entry, int64(len(b.in.index)))
	b.in.index = append(b.in.index, entry...)
	return errors.Join(err, f.Close())
}

// rotate creates the index of a segment, and the segment too unless the write-ahead log has done that.
func (p *partition) rotate(start uint64) (err error) {
	if len(p.segments) == 0 || p.last().start < start {
		err = p.begin(start)
	}
	return errors.Join(err, touch(p.path(start, ".index")))
}
