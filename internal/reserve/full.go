package reserve

import (
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// fullness says whether the broker's writes are to fail, and tells somebody when that changes.
type fullness struct {
	full atomic.Bool
	why  atomic.Uint32 // errno; 0: never full yet

	telling sync.Mutex // held while told is brought up to full
	told    atomic.Bool
	onFull  atomic.Pointer[func(bool)]
}

// begin makes the volume full as it is opened: nobody is told, because whoever comes asks first.
func (s *fullness) begin(why unix.Errno) {
	s.set(why)
	s.told.Store(true)
}

func (s *fullness) set(why unix.Errno) {
	s.why.Store(uint32(why))
	s.full.Store(true)
}

func (s *fullness) end() { s.full.Store(false) }

// Full reports whether the broker's writes have to fail, because writeback lives on the reserve or finds no room at all. It is one
// atomic load.
func (r *Reserve) Full() bool { return r.state.full.Load() }

// WhyFull is the error for the broker's writes while the volume is full: ENOSPC, EDQUOT, or what the disk answers to every write,
// such as EROFS.
func (r *Reserve) WhyFull() unix.Errno {
	if why := unix.Errno(r.state.why.Load()); why != 0 {
		return why
	}
	return unix.ENOSPC // it is full no more since the caller asked
}

// OnFull names the function that is told when the answer of [Reserve.Full] has changed. It is called with no lock held, also from
// within [Reserve.Writeback]: it must not wait for the kernel or for writeback.
func (r *Reserve) OnFull(f func(full bool)) { r.state.onFull.Store(&f) }

// UntilFull is how many bytes can be written until the volume becomes full, with a margin for other writers. It may be negative.
func (r *Reserve) UntilFull() int64 {
	disk := r.space()
	r.mu.Lock()
	defer r.mu.Unlock()
	return disk.Available - r.lowest() - disk.margin()
}

// tell tells the function of OnFull what it does not know yet, and logs it. It does not wait for another caller who does so already.
func (r *Reserve) tell() {
	s := &r.state
	for s.told.Load() != s.full.Load() && s.telling.TryLock() {
		now := s.full.Load()
		if s.told.Swap(now) != now {
			if now {
				r.log.Warn("the disk is full or a quota is exceeded; the broker's writes fail until space is freed", "err", r.WhyFull())
			} else {
				r.log.Warn("disk space is available again; the broker's writes are accepted")
			}
			if f := s.onFull.Load(); f != nil {
				(*f)(now)
			}
		}
		s.telling.Unlock()
	}
}
