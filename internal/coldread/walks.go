package coldread

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux"
)

// The fetch of a share group has a third step between its lookups and its send. In the walk, the request
// handler reads every batch header of up to 50 MiB after each lookup (SharePartition.acquire). A walk has
// the system calls of a lookup, so tierfs recognizes it by the number of its READs. barriers.go explains
// why that matters.

const (
	// walkReads is the length of a run that counts as a walk. A lookup reads at most three large batches'
	// headers, or a few adjacent pages.
	walkReads = 5
	// maxWalkedFiles is the number of walked segments that are remembered for one partition.
	maxWalkedFiles = 4
	// maxWalkedPartitions limits the memory for partitions that have been deleted since their last walk.
	maxWalkedPartitions = 1 << 14
)

// run is a series of READs of one segment that one thread has made at rising offsets, with no READ of
// another thread in between. The READs of a send therefore end the run of a lookup.
type run struct {
	tid         uint32
	start, last int64 // the offsets of the first and of the highest READ
	reads       int
	inspected   bool // the thread's system call has been seen
}

// extendRun adds a READ to the segment's run, or begins a new run. It reports whether the run may be a walk
// that has not been recognized yet.
func (s *Segment) extendRun(tid uint32, off int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	continues := s.run.reads > 0 && s.run.tid == tid && s.run.start <= off && off-s.run.last <= largestSend
	switch {
	case !continues:
		s.run = run{tid: tid, start: off, last: off, reads: 1}
	case off > s.run.last:
		s.run.last = off
		s.run.reads++
	}
	return s.run.reads >= walkReads && !s.run.inspected
}

// endRun returns where the run began that a failed READ at off belongs to.
func (s *Segment) endRun(tid uint32, off int64) (start int64) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.run.reads == 0 || s.run.tid != tid {
		return off
	}
	start = min(s.run.start, off)
	s.run = run{}
	return start
}

// noteWalk remembers the segment of a READ if the READ belongs to a walk.
func (p *Policy) noteWalk(tid uint32, r Request) {
	if tid == 0 || !r.Segment.extendRun(tid, r.Off) {
		return
	}

	if p.readsForFetches(tid) && !layout.GivesUp(linux.ThreadName(tid)) {
		c := p.threads.callOf(tid)
		if c.kind == unknownCall {
			return // the next READ inspects the thread again
		}

		pid, err := processID(tid)
		if err == nil && c.readsHeader() && p.threads.inodeOf(tid, c.fd) == r.Inode() {
			p.walks.add(r.Partition, walkedFile{pid: pid, fd: c.fd, inode: r.Inode(), size: r.Object.Size})
		}
	}

	r.Segment.mu.Lock()
	defer r.Segment.mu.Unlock()
	r.Segment.run.inspected = true
}

// walks are the partitions in which the daemon has seen a walk.
type walks struct {
	// suspended is set from the first failed fetch of an outage until the store has delivered again.
	suspended atomic.Bool

	mu    sync.Mutex                    // guards files; a leaf lock
	files map[linux.Handle][]walkedFile // by partition, newest first
}

// walkedFile is the broker's descriptor of a segment.
type walkedFile struct {
	pid   uint32
	fd    int64
	inode uint64
	size  int64
}

func (w *walks) add(partition linux.Handle, file walkedFile) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.files == nil || len(w.files) >= maxWalkedPartitions {
		w.files = map[linux.Handle][]walkedFile{}
	}
	older := slices.DeleteFunc(w.files[partition], func(other walkedFile) bool { return other == file })
	w.files[partition] = append([]walkedFile{file}, older[:min(len(older), maxWalkedFiles-1)]...)
}

func (w *walks) has(partition linux.Handle) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.files[partition] != nil
}

func (w *walks) allFiles() (all []walkedFile) {
	w.mu.Lock()
	defer w.mu.Unlock()

	for _, files := range w.files {
		all = append(all, files...)
	}
	return all
}
