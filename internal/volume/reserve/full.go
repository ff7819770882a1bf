package reserve

import (
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// fullness records whether the broker's writes must fail, and reports changes to a callback.
type fullness struct {
	full atomic.Bool
	why  atomic.Uint32 // an errno; 0 if the volume was never full

	notifying sync.Mutex // held while notified catches up with full
	notified  atomic.Bool
	onFull    atomic.Pointer[func(bool)]
}

// begin marks the volume as full while it is being opened. The callback is not called, because its
// owner queries the initial state.
func (s *fullness) begin(why unix.Errno) {
	s.set(why)
	s.notified.Store(true)
}

func (s *fullness) set(why unix.Errno) {
	s.why.Store(uint32(why))
	s.full.Store(true)
}

func (s *fullness) end() { s.full.Store(false) }

// Full reports whether the broker's writes must fail, because write-back is using the reserve or
// has no space at all. It costs one atomic load.
func (r *Reserve) Full() bool { return r.state.full.Load() }

// WhyFull returns the error for the broker's writes while the volume is full: ENOSPC, EDQUOT, or
// the error that the disk returns for every write, such as EROFS.
func (r *Reserve) WhyFull() unix.Errno {
	if why := unix.Errno(r.state.why.Load()); why != 0 {
		return why
	}
	return unix.ENOSPC // the volume is no longer full
}

// OnFull sets the callback for changes of [Reserve.Full]. The callback runs with no lock held,
// possibly from within [Reserve.Writeback], so it must not wait for the kernel or for write-back.
func (r *Reserve) OnFull(f func(full bool)) { r.state.onFull.Store(&f) }

// UntilFull returns how many bytes can be written before the volume becomes full, less a margin for
// other writers. The result may be negative.
func (r *Reserve) UntilFull() int64 {
	disk := r.space()
	r.mu.Lock()
	defer r.mu.Unlock()
	return disk.Available - r.fullThreshold() - marginOf(disk)
}

// notify logs any unreported change of the state, and passes it to the OnFull callback. It does not
// wait for a concurrent caller that is already doing so.
func (r *Reserve) notify() {
	s := &r.state
	for s.notified.Load() != s.full.Load() && s.notifying.TryLock() {
		now := s.full.Load()
		if s.notified.Swap(now) != now {
			if now {
				r.log.Warn("the disk is full or a quota is exceeded; the broker's writes fail until space is freed", "err", r.WhyFull())
			} else {
				r.log.Warn("disk space is available again; the broker's writes are accepted")
			}
			if f := s.onFull.Load(); f != nil {
				(*f)(now)
			}
		}
		s.notifying.Unlock()
	}
}
