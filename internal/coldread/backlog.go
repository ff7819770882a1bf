package coldread

import (
	"errors"
	"fmt"
	"sync"
)

// BacklogShare is the number of places in the kernel's request queue that a [Backlog] may take, unless
// the queue grows. The broker's writes and read-ahead need the others.
const BacklogShare = 512

// ErrBacklog is the error of a READ beyond the limit of a [Backlog].
var ErrBacklog = fmt.Errorf("%w while the kernel's request queue is full of waiting reads", ErrUnavailable)

// ErrReadAhead accompanies ErrBacklog for read-ahead. The reader does not see the error, because the
// kernel requests each page again when it is needed.
var ErrReadAhead = errors.New("read-ahead was canceled")

// A Backlog counts the waiting READs whose number no slot limits: those of other programs, and queued
// ones. The methods are safe for concurrent use.
//
// A backlog beyond its limit is no reason for an error while the store delivers. When the kernel's queue is
// full, the readers wait in the kernel, and write-back gets each place that becomes free. While the store is
// silent, no place becomes free, so the excess must fail. It also fails if the queue cannot be resized, because
// the kernel then skips its periodic write-back.
type Backlog struct {
	storeDelivers func() bool
	changed       chan struct{}

	mu     sync.Mutex // guards the following fields and all places; a leaf lock
	limit  int
	fixed  bool // the kernel's queue cannot be resized
	all    int
	needed int // the READs that are not read-ahead
}

// A Place represents one READ in a Backlog.
type Place struct {
	backlog   *Backlog
	readAhead bool
	overflow  bool // the READ has found the limit reached by needed ones
	fixed     bool // see [Backlog.SetFixed]
	left      bool
}

// NewBacklog returns a backlog whose limit is BacklogShare. It calls storeDelivers with no lock held.
func NewBacklog(storeDelivers func() bool) *Backlog {
	return &Backlog{storeDelivers: storeDelivers, changed: make(chan struct{}, 1), limit: BacklogShare}
}

// SetLimit tells the backlog how many READs the kernel's queue can grow to hold.
func (b *Backlog) SetLimit(limit int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.limit = limit
}

// SetFixed tells the backlog that the kernel's queue cannot be resized.
func (b *Backlog) SetFixed() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.limit = BacklogShare
	b.fixed = true
}

// Growth returns by how many places the kernel's queue must be longer than usual, and whether the backlog
// has reached its limit.
func (b *Backlog) Growth() (places int, full bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return max(min(b.all, b.limit)-BacklogShare, 0), b.all >= b.limit
}

// Changed returns a channel that receives a value when Growth may have changed. It is for one receiver.
func (b *Backlog) Changed() <-chan struct{} { return b.changed }

// Join adds a READ that is not read-ahead. The caller must call Leave, and should call IsExcess about
// once a second until then.
func (b *Backlog) Join() *Place { return b.join(false) }

func (b *Backlog) join(readAhead bool) *Place {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.add(1, readAhead)
	return &Place{backlog: b, readAhead: readAhead, overflow: b.needed > b.limit, fixed: b.fixed}
}

// add changes the number of READs. The caller holds b.mu.
func (b *Backlog) add(n int, readAhead bool) {
	b.all += n
	if !readAhead {
		b.needed += n
	}
	if b.all >= BacklogShare-1 {
		select {
		case b.changed <- struct{}{}:
		default:
		}
	}
}

// IsExcess reports whether the READ must fail with ErrBacklog. Read-ahead fails first, even while the store
// delivers, because the kernel hides its error from the reader. The READs that have arrived last follow. The
// READ leaves at once, so that only the excess fails.
func (p *Place) IsExcess() bool {
	cannotWait := p.overflow && (p.fixed || !p.backlog.storeDelivers())
	mayFail := p.readAhead || cannotWait
	if !mayFail {
		return false
	}

	b := p.backlog
	b.mu.Lock()
	defer b.mu.Unlock()

	isExcess := b.needed > b.limit || (p.readAhead && b.all > b.limit)
	if isExcess {
		p.leave()
	}
	return isExcess
}

// Leave removes the READ from the backlog, unless it has already left.
func (p *Place) Leave() {
	p.backlog.mu.Lock()
	defer p.backlog.mu.Unlock()
	p.leave()
}

func (p *Place) leave() {
	if !p.left {
		p.left = true
		p.backlog.add(-1, p.readAhead)
	}
}
