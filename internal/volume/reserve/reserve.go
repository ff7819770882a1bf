package reserve

import (
	"log/slog"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

// The large file is created when four times its size is free. If it was partly used, it is refilled
// when there is space, and the volume is full until then. Its first part is for write-back and the
// rest for broker startups. Write-back may use the whole file, but a startup never uses the part
// for write-back.
const (
	// The large file is created when largeFactor times its size is free.
	largeFactor = 4
	// largestWrite is the number of bytes that one write receives from the large file: the kernel's
	// largest WRITE, plus the file system's metadata for it.
	largestWrite = 5 << 18
	// The volume becomes full when the disk's free space, excluding the reserve, falls below
	// 1/fullShare of the part for write-back.
	fullShare = 3
	// The volume stays full until the reserve is complete and a margin is free beyond that
	// threshold: margin bytes, or 1/marginShare of a small disk.
	margin      = 64 << 20
	marginShare = 32
)

// Options configures a reserve.
type Options struct {
	// StateDir is a descriptor of .tierfs. The caller owns it, and must keep it open while the
	// reserve is in use.
	StateDir int
	// Partitions returns the number of partitions in the volume, because a starting broker writes a
	// little for each. It is called with no lock held.
	Partitions func() int
	Log        *slog.Logger
	// Point runs a step between two named crash points, at which tests can stop it.
	Point func(name string, do func() error) error
}

// Reserve is the space reserve of one volume. All methods are safe for concurrent use, and its
// locks are leaves in the lock order.
type Reserve struct {
	log        *slog.Logger
	disk       int // a descriptor on the disk, owned by the caller
	partitions func() int
	steps      steps

	state    fullness
	releases atomic.Int64  // number of releases from the large file
	freed    chan struct{} // capacity 1; signals that a waiting write may find space

	mu        sync.Mutex // guards the fields below; held when state changes
	large     ballast
	writeback int64 // size of the part for write-back; 0 without a write-back cache
	size      int64 // target size of the large file
	// initialDirty is the argument of Begin, or 0 without a write-back cache.
	initialDirty int64
}

// Open opens the existing reserve files; no file is created before [Reserve.Begin]. A volume
// without a reserve works while its disk has free space, so failures are only logged as warnings.
func Open(opt Options) *Reserve {
	r := &Reserve{log: opt.Log, disk: opt.StateDir, partitions: opt.Partitions, freed: make(chan struct{}, 1)}
	r.steps = steps{log: opt.Log, point: opt.Point}
	r.steps.open(opt.StateDir)
	r.large = ballast{dir: r.steps.dir, fd: -1}
	return r
}

// Close closes the reserve's files without removing them.
func (r *Reserve) Close() {
	r.large.close()
	r.steps.close()
}

// Begin allocates the reserve, including a part for the write-back of up to dirty bytes (0 without
// a write-back cache). [Reserve.Resize] adds the part for startups.
func (r *Reserve) Begin(dirty int64) {
	r.steps.fill()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.initialDirty = dirty
	need := partFor(dirty)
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
		if free := r.space().Available; free < largeFactor*need {
			r.log.Warn("not enough free space for the write-back reserve", "need", largeFactor*need, "free", free)
			return
		}
		r.makeLarge(need)
	}
}

// Refill refills the reserve and clears the full state, if there is space. It costs nothing while
// the reserve is complete.
func (r *Reserve) Refill() {
	r.steps.fill()
	r.refillLarge()
}

// Resize adjusts the part for startups to the current number of partitions, and then refills the
// large file as Refill does.
func (r *Reserve) Resize() {
	r.resize(r.partForStartups())
	r.refillLarge()
}

// NoWriteback records that the mount does not use the write-back cache after all, although
// [Reserve.Begin] was told that it might. No space is reserved for write-back from then on.
func (r *Reserve) NoWriteback() {
	defer r.notify()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.writeback, r.initialDirty = 0, 0
	r.state.end()
}

// ForWriteback returns the currently allocated size of the part for write-back.
func (r *Reserve) ForWriteback() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return min(r.large.size, r.writeback)
}

// space returns the disk's free space. A disk whose statfs fails counts as full.
func (r *Reserve) space() linux.Space {
	disk, err := linux.SpaceOf(r.disk)
	if err != nil {
		return linux.Space{Size: margin * marginShare, Full: true}
	}
	return disk
}

func (r *Reserve) refillLarge() {
	defer r.notify()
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
	case r.large.fd < 0 && (r.space().Available >= largeFactor*size || (r.Full() && !r.lacks(size))):
		r.makeLarge(size)
	case r.large.fd >= 0:
		r.size = size
		if r.large.size > size {
			r.shrink(size)
		}
	}
}

// The functions below require r.mu to be held.

func (r *Reserve) openLarge() bool {
	err := r.large.open()
	if err != nil {
		r.log.Warn("cannot allocate the write-back reserve", "err", err)
	}
	return err == nil
}

// makeLarge creates the large file, which must not exist yet.
func (r *Reserve) makeLarge(size int64) {
	if !r.openLarge() {
		return
	}
	r.size = size
	extra := r.quotaProbe()
	err := r.large.grow(size, extra)
	if err == nil {
		return
	}
	if extra == 0 { // under a quota, every attempt fails until space is freed
		r.log.Warn("cannot allocate the write-back reserve", "err", err)
	}
	if err := r.large.remove(); err != nil {
		r.log.Warn("cannot release the write-back reserve", "err", err)
	}
}

// shrink reports whether the large file released its blocks beyond size.
func (r *Reserve) shrink(size int64) bool {
	released, err := r.large.shrink(size)
	if err != nil {
		r.log.Warn("cannot release part of the write-back reserve", "err", err)
	}
	return released
}

// fullThreshold returns the free space below which the volume becomes full.
func (r *Reserve) fullThreshold() int64 { return r.writeback / fullShare }

// lacks reports whether the disk has less free space than bytes plus the required headroom.
func (r *Reserve) lacks(bytes int64) bool {
	disk := r.space()
	return disk.Available < bytes+r.fullThreshold()+marginOf(disk)
}

func marginOf(s linux.Space) int64 { return min(margin, s.Size/marginShare) }

// quotaProbe returns how many bytes must be allocated in addition to the reserve to verify that an
// exhausted quota has space again, which statfs(2) does not show. It returns 0 if no quota is
// exhausted.
func (r *Reserve) quotaProbe() int64 {
	if r.Full() && r.WhyFull() == unix.EDQUOT {
		return r.fullThreshold() + largestWrite
	}
	return 0
}

// complete refills the large file and clears the full state, if there is space.
func (r *Reserve) complete() {
	full := r.Full()
	if r.large.size == r.size && !full {
		return
	}
	select { // a waiting write needs less space than the reserve
	case r.freed <- struct{}{}:
	default:
	}
	if r.lacks(r.size - r.large.size) {
		return
	}
	if extra := r.quotaProbe(); r.large.size < r.size || extra > 0 {
		if err := r.large.grow(r.size, extra); err != nil {
			if extra == 0 { // under a quota, every attempt fails until space is freed
				r.log.Warn("cannot refill the write-back reserve", "err", err)
			}
			return
		}
	}
	if full && r.large.probe() == nil {
		r.state.end()
	}
}
