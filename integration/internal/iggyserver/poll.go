package iggyserver

import (
	"fmt"
	"os"
	"slices"
	"sort"
	"time"
)

// openReaders is how many sealed segments of a partition stay open for polls.
const openReaders = 12

const (
	pollSize  = 1 << 20 // bytes that a poll reads at once
	pollTries = 3
)

// poll reads messages until there are enough of them, or none come.
func (p *partition) poll(r Request, reply *Reply) error {
	reply.Next = r.Offset
	for reply.Count < r.Count {
		count, next, err := p.pollOnce(r.Life, reply.Next)
		if err != nil || count == 0 {
			return err
		}
		reply.Count += count
		reply.Next = next
	}
	return nil
}

// pollOnce reads from the segment that has the offset. A read that fails gives no messages: that is
// what a client of Iggy sees. What was read and is wrong is an error.
func (p *partition) pollOnce(life, from uint64) (count int, next uint64, err error) {
	p.mu.Lock()
	i := sort.Search(len(p.segments), func(i int) bool { return p.segments[i].start > from }) - 1
	if i < 0 {
		i = 0 // it was deleted: the oldest messages that are there
	}
	if from >= p.segments[i].next && i+1 < len(p.segments) {
		i++ // an anchor follows
	}
	s := p.segments[i]
	size, last, file, err := s.size, s.next, (*os.File)(nil), error(nil)
	if from < last {
		file, err = p.open(s)
	}
	pos := int64(0)
	for k := range len(s.index) / IndexEntrySize {
		if offset, position := IndexEntryAt(s.index, k); offset <= from {
			pos = position
		}
	}
	p.mu.Unlock()
	if file == nil || err != nil {
		return 0, from, err
	}
	for deadline := time.Now().Add(PollLimit); pos < size && time.Now().Before(deadline); {
		data := make([]byte, min(pollSize, size-pos))
		if err := p.read(file, data, pos); err != nil {
			fmt.Fprintln(os.Stderr, "poll:", err)
			return 0, from, nil
		}
		covered, after, n, err := verify(data, life, from, p.MessageSize)
		if err != nil || covered == 0 {
			return 0, from, fmt.Errorf("segment %d at %d: %d whole bytes, %w", s.start, pos, covered, err)
		}
		pos += covered
		if n > 0 {
			return n, after, nil
		}
	}
	return 0, from, nil
}

func (p *partition) read(file *os.File, data []byte, pos int64) (err error) {
	for range pollTries {
		if err = p.ring.read(file, data, pos); err == nil {
			return nil
		}
		time.Sleep(10 * time.Millisecond)
	}
	return err
}

// open returns a segment's file for polls. Of the others, those that were not used for long are closed.
func (p *partition) open(s *segmentFiles) (*os.File, error) {
	if s.reader == nil {
		f, err := os.Open(p.path(s.start, ".log"))
		if err != nil {
			return nil, err
		}
		s.reader = f
	}
	p.readers = slices.DeleteFunc(p.readers, func(other *segmentFiles) bool { return other == s || other.reader == nil })
	p.readers = append(p.readers, s)
	if len(p.readers) > openReaders {
		old := p.readers[0]
		p.readers = p.readers[1:]
		reader := old.reader
		old.reader = nil
		time.AfterFunc(2*PollLimit, func() { _ = reader.Close() }) // a poll may still use it
	}
	return s.reader, nil
}
