package coldread

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

// A send whose data is late gets EAGAIN. Kafka takes that for a full socket, serves the thread's other
// connections, and tries again in its next pass. A goroutine waits for the data in the thread's place.

// ErrLate is the error of a send whose data is being downloaded. It is no fault.
var ErrLate = errors.New("the records of the send are late")

// lateError is ErrLate with what [Policy.Reply] needs.
type lateError struct {
	call    call
	arrived <-chan struct{}
}

func (*lateError) Error() string { return ErrLate.Error() }

func (*lateError) Unwrap() error { return ErrLate }

// download is the wait for the bytes of a late READ. Segment.mu guards its fields.
type download struct {
	span
	key   string        // of the object; a segment can have several copies
	from  int64         // where the first of the sends began that need the bytes
	ended chan struct{} // closed after the data has arrived, or failure is set
	// failure is returned to the sends for failureTTL. The next one then begins another download.
	failure *failure
}

// sendLater returns ErrLate while the data of a send can come, and otherwise why it cannot.
func (r *coldRead) sendLater() error {
	s := r.Segment
	s.mu.Lock()
	defer s.mu.Unlock()

	now := time.Now()
	s.downloads = slices.DeleteFunc(s.downloads, func(d *download) bool {
		return d.failure != nil && now.Sub(d.failure.at) > failureTTL
	})

	i := slices.IndexFunc(s.downloads, func(d *download) bool { return d.span == r.span() && d.key == r.Object.Key })
	if i < 0 {
		i = len(s.downloads)
		s.downloads = append(s.downloads, r.beginDownload())
	}

	d := s.downloads[i]
	d.from = min(d.from, r.position.start)
	if d.failure != nil {
		return d.failure.err
	}
	return &lateError{call: r.call, arrived: d.ended}
}

// beginDownload starts the goroutine that waits for the bytes of a READ. The caller holds Segment.mu.
func (r *coldRead) beginDownload() *download {
	p := r.p
	d := &download{span: r.span(), key: r.Object.Key, from: r.position.start, ended: make(chan struct{})}

	// The READ's own buffer is reused after the reply.
	waiter := &coldRead{Request: r.Request, p: p, origin: r.origin, facts: r.facts}
	waiter.Buf = make([]byte, len(r.Buf))
	waiter.get = waiter.getBytes

	p.background.Go(func() {
		defer close(d.ended)
		waiter.endDownload(d, waiter.wait(p.ctx))
	})
	return d
}

// endDownload records the result of a download.
func (r *coldRead) endDownload(d *download, err error) {
	s := r.Segment
	s.mu.Lock()
	r.position.start = d.from
	if err == nil || errors.Is(err, context.Canceled) {
		s.downloads = slices.DeleteFunc(s.downloads, func(other *download) bool { return other == d })
		s.mu.Unlock()
		return
	}
	s.mu.Unlock()

	// The barrier comes first, because the client retries as soon as its send has failed.
	err = fmt.Errorf("%w: %w", errSend, err)
	r.failed(d.span, err)

	s.mu.Lock()
	defer s.mu.Unlock()
	d.failure = &failure{at: time.Now(), err: err}
}

const (
	// passWait is how long all late sends of one network thread together wait in one of its passes.
	// The timer of an idle Go program can be late by another millisecond.
	passWait = time.Millisecond
	// lateTTL is the time without an attempt after which a send no longer counts as late.
	lateTTL = 250 * time.Millisecond
)

// passes keep the network threads from spinning. The socket of a late send is writable, so its thread
// tries again at once.
//
// A send waits only if its thread has not waited since the send's previous attempt, which lets at most one
// send wait in each pass. That attempt must have been in an earlier pass, which is certain from the third
// one on: a call of sendfile(2) that has sent some bytes hides the first EAGAIN, and Java calls it again.
type passes struct {
	mu       sync.Mutex // guards the following fields; a leaf lock
	byThread map[uint32]*pass
	pruned   time.Time
}

// pass is the state of one thread.
type pass struct {
	waits int
	sends map[int64]attempt // by call.connection
}

// attempt is the latest attempt of a late send.
type attempt struct {
	file  uint64
	off   int64
	count int // of the attempts at that position
	waits int // the thread's, including that of this attempt
	at    time.Time
}

// next returns the attempt that follows a.
func (a attempt) next(o Origin, now time.Time) attempt {
	if a.file != o.File || a.off != o.Off {
		a = attempt{file: o.File, off: o.Off}
	}
	a.count++
	a.at = now
	return a
}

// pace records an attempt of a late send, and waits if it is this send's turn. arrived may be nil.
func (p *passes) pace(o Origin, c call, arrived <-chan struct{}) {
	if !p.mustWait(o, c, time.Now()) {
		return
	}
	select {
	case <-arrived:
	case <-time.After(passWait):
	}
}

func (p *passes) mustWait(o Origin, c call, now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.prune(now)

	thread := p.byThread[o.Thread]
	if thread == nil {
		thread = &pass{sends: map[int64]attempt{}}
		p.byThread[o.Thread] = thread
	}
	a := thread.sends[c.connection].next(o, now)
	waits := a.count > 2 && a.waits == thread.waits
	if waits {
		thread.waits++
	}
	a.waits = thread.waits
	thread.sends[c.connection] = a
	return waits
}

// prune forgets the sends that are no longer late. The caller holds p.mu.
func (p *passes) prune(now time.Time) {
	if now.Sub(p.pruned) < lateTTL {
		return
	}
	p.pruned = now
	maps.DeleteFunc(p.byThread, func(_ uint32, thread *pass) bool {
		maps.DeleteFunc(thread.sends, func(_ int64, a attempt) bool { return now.Sub(a.at) >= lateTTL })
		return len(thread.sends) == 0
	})
}

// LateSends returns the number of sends that wait for their data.
func (p *Policy) LateSends() (n int) {
	p.passes.mu.Lock()
	defer p.passes.mu.Unlock()

	p.passes.prune(time.Now())
	for _, thread := range p.passes.byThread {
		n += len(thread.sends)
	}
	return n
}
