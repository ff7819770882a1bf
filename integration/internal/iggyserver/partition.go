package iggyserver

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/segment"
)

// openReaders is how many sealed segments of a partition stay open for polls.
const openReaders = 12

// partition is partition 0 of a topic.
type partition struct {
	*server
	ring  *ring
	topic int
	dir   string

	mu         sync.Mutex // guards what follows; not held while a poll reads
	generation uint64     // counts purges
	segments   []*segmentFiles
	consumed   uint64          // the offset after the consumer's last message
	readers    []*segmentFiles // those that are open for polls, the last used one last
}

// segmentFiles is one segment.
type segmentFiles struct {
	start, next uint64 // next: the offset after its last message
	size        int64
	index       []byte
	// writers are the files that are open for writing: two each of the log and the index while it
	// is the last segment, and after a start one each.
	writers []*os.File
	reader  *os.File // nil: not open for polls
}

func (p *partition) path(start uint64, suffix string) string {
	return filepath.Join(p.dir, segment.FormatBaseOffset(start)+suffix)
}

// makeDirs creates the directories that the partition lacks.
func (p *partition) makeDirs() error {
	offsets := filepath.Join(p.dir, "offsets")
	return errors.Join(os.MkdirAll(filepath.Join(offsets, "consumers"), 0o755), os.MkdirAll(filepath.Join(offsets, "groups"), 0o755))
}

// begin makes a new segment the last one.
func (p *partition) begin(start uint64) error {
	s := &segmentFiles{start: start, next: start}
	for _, flags := range []int{os.O_WRONLY | os.O_CREATE | os.O_TRUNC, os.O_RDONLY, os.O_WRONLY} {
		for _, suffix := range []string{".log", ".index"} {
			f, err := os.OpenFile(p.path(start, suffix), flags, 0o644)
			if err != nil {
				return err
			}
			if flags == os.O_RDONLY {
				_ = f.Close()
				continue
			}
			s.writers = append(s.writers, f)
		}
	}
	p.segments = append(p.segments, s)
	return nil
}

func (s *segmentFiles) closeWriters(sync bool) error {
	var errs []error
	for _, f := range s.writers {
		if sync {
			errs = append(errs, f.Sync())
		}
		errs = append(errs, f.Close())
	}
	s.writers = nil
	return errors.Join(errs...)
}

func (s *segmentFiles) closeAll() error {
	err := s.closeWriters(false)
	if s.reader != nil {
		err = errors.Join(err, s.reader.Close())
		s.reader = nil
	}
	return err
}

// send appends messages. It begins a new segment after the batch that fills the last one.
func (p *partition) send(r Request, reply *Reply) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if r.Time == 0 {
		r.Time = uint64(time.Now().UnixMicro())
	}
	for _, counts := range r.flushes() {
		for len(counts) > 0 {
			s := p.segments[len(p.segments)-1]
			first := s.next
			written, err := p.flush(s, counts, r.Time)
			if err == nil && s.size >= p.SegmentSize {
				err = p.roll(s, reply)
			}
			if err != nil {
				return err
			}
			counts = counts[written:]
			reply.Count += int(s.next - first)
			reply.Next = s.next
		}
	}
	return nil
}

// roll begins the segment after s.
func (p *partition) roll(s *segmentFiles, reply *Reply) error {
	reply.Rolled = true
	reply.Dirty = dirtyBytes(s.writers[len(s.writers)-2])
	if err := p.begin(s.next); err != nil {
		return err
	}
	began := time.Now()
	err := s.closeWriters(p.Persisted)
	reply.Closing = time.Since(began)
	return err
}

// dirtyBytes returns how much of a file the kernel has not written yet; 0 if it does not tell.
func dirtyBytes(f *os.File) int64 {
	var all [2]uint64   // offset, and length: 0 is up to the end
	var pages [5]uint64 // cached, dirty, being written, and two more
	_, _, errno := unix.Syscall6(unix.SYS_CACHESTAT, f.Fd(), uintptr(unsafe.Pointer(&all)), uintptr(unsafe.Pointer(&pages)), 0, 0, 0)
	if errno != 0 {
		return 0
	}
	return int64(pages[1]+pages[2]) * int64(os.Getpagesize())
}

// flushes returns the message counts of the batches of a send, flush by flush.
func (r Request) flushes() (all [][]int) {
	if r.Batches != nil {
		return [][]int{r.Batches}
	}
	for _, count := range split(r.Count, cmp.Or(r.Flush, r.Count)) {
		all = append(all, split(count, r.Batch))
	}
	return all
}

// split divides total into parts of at most size.
func split(total, size int) (parts []int) {
	for ; total > 0; total -= size {
		parts = append(parts, min(total, size))
	}
	return parts
}

// flush appends batches of these message counts, in one write to the log and one to the index. It
// stops when the segment is full, and returns the number of batches.
func (p *partition) flush(s *segmentFiles, counts []int, now uint64) (written int, err error) {
	var batches []byte
	next := s.next
	for _, n := range counts {
		batches = append(batches, p.newBatch(p.generation, next, n, now)...)
		next += uint64(n)
		written++
		if s.size+int64(len(batches)) >= p.SegmentSize {
			break
		}
	}
	entry := appendEntry(nil, s.next, uint64(s.size), now)
	log := s.writers[len(s.writers)-2]
	index := s.writers[len(s.writers)-1]
	err = p.ring.write(log, batches, s.size)
	if err == nil {
		err = p.ring.write(index, entry, int64(len(s.index)))
	}
	if err == nil && p.Persisted {
		err = errors.Join(p.ring.sync(log), p.ring.sync(index))
	}
	if err == nil {
		s.size += int64(len(batches))
		s.next = next
		s.index = append(s.index, entry...)
	}
	return written, err
}

const (
	pollSize  = 1 << 20 // bytes that a poll reads at once
	pollTries = 3
	PollLimit = 10 * time.Second
)

// poll reads messages until there are enough of them, or none come.
func (p *partition) poll(r Request, reply *Reply) error {
	reply.Next = r.Offset
	for reply.Count < r.Count {
		count, next, err := p.pollOnce(reply.Next, &reply.Reading)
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
func (p *partition) pollOnce(from uint64, reading *time.Duration) (count int, next uint64, err error) {
	p.mu.Lock()
	life := p.generation
	i := sort.Search(len(p.segments), func(i int) bool { return p.segments[i].start > from }) - 1
	if i < 0 {
		i = 0 // it was deleted: the oldest messages that are there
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
		began := time.Now()
		err := p.read(file, data, pos)
		*reading += time.Since(began)
		if err != nil {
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
