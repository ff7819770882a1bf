package reserve

import (
	"log/slog"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// The large file is made when there is four times as much room. One that was used up in part is completed when there is room; until
// then the volume is full. Its first part is for writeback, the rest for starts: writeback may take all of it, a start never what
// writeback may need.
const (
	// largeTimes: the large file is made when so many times its size is free.
	largeTimes = 4
	// largestWrite is what one write gets of the large file, in bytes: the largest WRITE of the kernel, and what a file system needs to
	// keep track of it.
	largestWrite = 5 << 18
	// The volume becomes full when less than 1/fullShare of the part for writeback is free on the disk, beside the reserve.
	fullShare = 3
	// It is so until the reserve is whole and margin more than that is free: so many bytes, or 1/marginShare of a small disk.
	margin      = 64 << 20
	marginShare = 32
)

// Options configure a reserve.
type Options struct {
	// StateDir is a descriptor of .tierfs. It stays the caller's and must outlive the reserve.
	StateDir int
	// Partitions counts those of the volume: a broker that starts writes a little for each. It is called with no lock held.
	Partitions func() int
	Log        *slog.Logger
	// Point runs a step between two points with names, at which tests stop it.
	Point func(name string, do func() error) error
}

// Reserve is that of one volume. All methods may be called in parallel, and its locks are leaves.
type Reserve struct {
	log        *slog.Logger
	disk       int // a descriptor of the disk, the caller's
	partitions func() int
	steps      steps

	state fullness
	given atomic.Int64  // how many writes have got a part of the large file
	freed chan struct{} // cap 1: there may be room for a write that waits

	mu        sync.Mutex // guards what follows; fullness changes with it held
	large     ballast
	writeback int64 // bytes of the part for writeback; 0: the kernel gathers no writes
	size      int64 // bytes that the large file should have
}

// Open finds what there is of the reserve; nothing is made before [Reserve.Begin]. A volume without a reserve works for as long as
// its disk has room, so no failure is more than a warning.
func Open(opt Options) *Reserve {
	r := &Reserve{log: opt.Log, disk: opt.StateDir, partitions: opt.Partitions, freed: make(chan struct{}, 1)}
	r.steps = steps{log: opt.Log, point: opt.Point}
	r.steps.open(opt.StateDir)
	r.large = ballast{dir: r.steps.dir, fd: -1}
	return r
}

// Close closes the files, which stay.
func (r *Reserve) Close() {
	r.large.close()
	r.steps.close()
}

// Begin completes the reserve, with a part for writeback by a kernel that may hold so many dirty bytes; 0: it gathers no writes. The
// part for starts comes with [Reserve.Resize].
func (r *Reserve) Begin(dirty int64) {
	r.steps.fill()
	r.mu.Lock()
	defer r.mu.Unlock()
	need := dirty + dirty/4
	switch {
	case r.large.exists():
		if !r.openLarge() {
			return
		}
		r.writeback, r.size = need, max(need, r.large.size)
		if r.large.size < need {
			r.state.begin(unix.ENOSPC)
			r.complete()
		}
	case need > 0:
		r.writeback = need
		if free := r.space().Available; free < largeTimes*need {
			r.log.Warn("not enough free space for the write-back reserve", "need", largeTimes*need, "free", free)
			return
		}
		r.makeLarge(need)
	}
}

// Refill completes the reserve, and ends that the volume is full, if there is room. It costs nothing while the reserve is whole.
func (r *Reserve) Refill() {
	r.steps.fill()
	r.refillLarge()
}

// Resize does the same for the large file, after it has brought the part for starts to what the volume's partitions ask for now.
func (r *Reserve) Resize() {
	r.resize(r.partForStarts())
	r.refillLarge()
}

// NoWriteback tells that the kernel gathers no writes although [Reserve.Begin] was told that it may: nothing is kept for them.
func (r *Reserve) NoWriteback() {
	defer r.tell()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.writeback = 0
	r.state.end()
}

// ForWriteback is how many bytes of the part for writeback are there now.
func (r *Reserve) ForWriteback() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return min(r.large.size, r.writeback)
}

// space asks for the room of the disk. One that does not say counts as full.
func (r *Reserve) space() Space {
	disk, err := SpaceOf(r.disk)
	if err != nil {
		return Space{Size: margin * marginShare, Full: true}
	}
	return disk
}

func (r *Reserve) refillLarge() {
	defer r.tell()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.large.fd >= 0 {
		r.complete()
	} else if r.Full() && r.quotaProbe() == 0 && !r.lacks(0) {
		r.state.end()
	}
}

func (r *Reserve) resize(starts int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	size := r.writeback + starts
	switch {
	case r.large.dir < 0:
	case r.large.fd < 0 && (r.space().Available >= largeTimes*size || r.Full() && !r.lacks(size)):
		r.makeLarge(size)
	case r.large.fd >= 0:
		if r.size = size; r.large.size > size {
			r.shrink(size)
		}
	}
}

// The caller of what follows holds r.mu.

func (r *Reserve) openLarge() bool {
	err := r.large.open()
	if err != nil {
		r.log.Warn("cannot allocate the write-back reserve", "err", err)
	}
	return err == nil
}

// makeLarge makes the large file where there is none.
func (r *Reserve) makeLarge(size int64) {
	if !r.openLarge() {
		return
	}
	r.size = size
	beside := r.quotaProbe()
	err := r.large.grow(size, beside)
	if err == nil {
		return
	}
	if beside == 0 { // under a quota each try fails until there is room
		r.log.Warn("cannot allocate the write-back reserve", "err", err)
	}
	if err := r.large.remove(); err != nil {
		r.log.Warn("cannot release the write-back reserve", "err", err)
	}
}

// shrink reports whether the large file gave back what it has beyond size.
func (r *Reserve) shrink(size int64) bool {
	gave, err := r.large.shrink(size)
	if err != nil {
		r.log.Warn("cannot release part of the write-back reserve", "err", err)
	}
	return gave
}

// lowest is how many bytes have to be free on the disk so that the volume does not become full.
func (r *Reserve) lowest() int64 { return r.writeback / fullShare }

// lacks reports whether the disk has no room for so many bytes and what has to stay free beside them.
func (r *Reserve) lacks(bytes int64) bool {
	disk := r.space()
	return disk.Available < bytes+r.lowest()+disk.margin()
}

func (s Space) margin() int64 { return min(margin, s.Size/marginShare) }

// quotaProbe is how many bytes must be had beside the reserve to prove that a quota has room again, of which statfs(2) says nothing.
// 0: no quota is used up.
func (r *Reserve) quotaProbe() int64 {
	if r.Full() && r.WhyFull() == unix.EDQUOT {
		return r.lowest() + largestWrite
	}
	return 0
}

// complete takes what the large file lacks, and ends that the volume is full, if there is room.
func (r *Reserve) complete() {
	full := r.Full()
	if r.large.size == r.size && !full {
		return
	}
	select { // a write that waits needs less than the reserve
	case r.freed <- struct{}{}:
	default:
	}
	if r.lacks(r.size - r.large.size) {
		return
	}
	if beside := r.quotaProbe(); r.large.size < r.size || beside > 0 {
		if err := r.large.grow(r.size, beside); err != nil {
			if beside == 0 { // under a quota each try fails until there is room
				r.log.Warn("cannot refill the write-back reserve", "err", err)
			}
			return
		}
	}
	if full && r.large.probe() == nil {
		r.state.end()
	}
}
