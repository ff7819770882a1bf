package coldread

import (
	"fmt"
	"sync"
	"time"
)

const (
	// MaxBacklog is the number of READs that may stay in a [Backlog]. It is half of the kernel's request
	// queue, which the broker's writes and read-ahead need too.
	MaxBacklog = 512
	// backlogGrace is how long a READ beyond MaxBacklog may wait if its reader would see the error.
	backlogGrace = time.Second
)

// ErrBacklog is the error of a READ beyond MaxBacklog.
var ErrBacklog = fmt.Errorf("%w because more than %d reads are waiting", ErrUnavailable, MaxBacklog)

// A Backlog counts the waiting READs whose number no slot limits: those of other programs, and queued
// ones. The zero value is ready to use, and the methods are safe for concurrent use.
type Backlog struct {
	mu     sync.Mutex // guards the following fields and all places; a leaf lock
	all    int
	needed int // the READs that are not read-ahead
}

// A Place represents one READ in a Backlog.
type Place struct {
	backlog   *Backlog
	joined    time.Time
	readAhead bool
	overflow  bool // the READ has found MaxBacklog needed ones before it
	left      bool
}

// Join adds a READ that is not read-ahead. The caller must call Leave, and should call IsExcess a few
// times a second until then.
func (b *Backlog) Join() *Place { return b.join(false) }

func (b *Backlog) join(readAhead bool) *Place {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.all++
	if !readAhead {
		b.needed++
	}
	return &Place{backlog: b, joined: time.Now(), readAhead: readAhead, overflow: b.needed > MaxBacklog}
}

// IsExcess reports whether the READ must fail with ErrBacklog. Read-ahead fails first, because the
// kernel hides its error from the reader, and then the READs that have arrived last. The READ leaves at
// once, so that only the excess fails.
func (p *Place) IsExcess() bool {
	b := p.backlog
	b.mu.Lock()
	defer b.mu.Unlock()

	isExcess := b.all > MaxBacklog
	if !p.readAhead {
		isExcess = p.overflow && b.needed > MaxBacklog && time.Since(p.joined) >= backlogGrace
	}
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
	if p.left {
		return
	}

	p.left = true
	p.backlog.all--
	if !p.readAhead {
		p.backlog.needed--
	}
}
