package upload

import (
	"cmp"
	"context"
	"io"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/stall"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/loop"
)

const (
	// minScheduledSize is the size from which a segment waits for the uplink. The time of a smaller
	// one is mostly latency.
	minScheduledSize = 1 << 20
	// keepAliveInterval is the time between two reads of a body that has lost its slot. Amazon S3
	// closes a request that is idle for 20 s.
	keepAliveInterval = 5 * time.Second
)

// uplink lets only as many segments be sent at a time as raise the total rate, so that the oldest
// one is stored first. uplink_probe.go finds that number of slots.
//
// Urgent senders have the slots, and then the oldest ones. A sender without a slot does not begin its
// request. If it has begun already, it sends just enough to keep the request alive, so no byte is
// sent twice. uplink_timelimit.go has other rules for a link whose requests are cut.
type uplink struct {
	sent     atomic.Int64 // bytes of all senders
	reading  stopwatch    // their waits for those bytes
	changed  loop.Signal  // fires when a sender joins or may have got a slot
	dispatch loop.Wakeup  // tells the uploader that maxUploads may have risen

	mu         sync.Mutex // guards the fields below; taken after the uploader's mu
	senders    []*sender  // oldest first
	slots      int
	bottleneck status.Limit  // why more slots did not help; None if that is not known
	timeLimit  time.Duration // of a request; 0 if none is known
	lastCut    cut
}

func newUplink(dispatch loop.Wakeup) *uplink { return &uplink{dispatch: dispatch, slots: 1} }

// sender is the body of a segment's PUT.
type sender struct {
	link *uplink
	ctx  context.Context
	body io.ReaderAt
	size int64

	// Only the PUT and its reads use these fields.
	cancel   context.CancelCauseFunc // ends the PUT
	failure  objstore.LastError
	handled  error         // the failure that endRequest saw last
	delayed  bool          // the current request has waited for a slot
	cutAfter time.Duration // the age of the last request that was cut
	cuts     int           // the number of requests that were cut
	cutTwice error         // wraps flow.ErrTimeLimit, or is nil

	// The link's mu guards the fields below.
	slotSince time.Time // zero without a slot
	firstRead time.Time // of the current request
	lastRead  time.Time
	position  int64     // of that request in the body
	nextRead  time.Time // when the next read is overdue
	finished  bool      // the last byte was read; a retry resets it
}

// join waits until a body may be sent. Unless it fails, the caller must call leave after the PUT.
func (l *uplink) join(ctx context.Context, body objstore.Body) (*sender, error) {
	s := &sender{link: l, ctx: ctx, body: body.R, size: body.Size}
	l.mu.Lock()
	l.senders = append(l.senders, s)
	l.mu.Unlock()
	l.changed.Fire()

	if err := l.await(ctx, nil, s.maySend); err != nil {
		s.leave()
		return nil, err
	}
	return s, nil
}

// await waits until done returns true or timeout delivers. It fails only if ctx ends.
func (l *uplink) await(ctx context.Context, timeout <-chan time.Time, done func() bool) error {
	for {
		changed := l.changed.Wait()
		if done() {
			return nil
		}

		select {
		case <-changed:
		case <-timeout:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// maySend reports whether the sender has a slot.
func (s *sender) maySend() bool {
	s.link.mu.Lock()
	defer s.link.mu.Unlock()
	s.link.assign()
	return !s.slotSince.IsZero()
}

// assign distributes the slots, and returns the numbers of senders that use one and that wait for
// one. The caller holds l.mu. While senders wait, the probe calls assign at each of its ticks.
//
// An idle sender may send, but does not count. Its request may hang, be in a backoff, or queue at
// objstore.Limiter behind the very request that waits for its slot.
func (l *uplink) assign() (sending, waiting int) {
	var urgent, ordinary []*sender
	for _, s := range l.senders {
		switch {
		case s.finished:
			s.slotSince = time.Time{}
		case objstore.PriorityOf(s.ctx) > objstore.Ordinary:
			urgent = append(urgent, s)
		default:
			ordinary = append(ordinary, s)
		}
	}

	ranked := append(urgent, ordinary...)
	if l.timeLimit > 0 {
		slices.SortStableFunc(ranked, func(a, b *sender) int { return cmp.Compare(b.position, a.position) })
	}

	now := time.Now()
	for _, s := range ranked {
		if sending == l.slots {
			s.slotSince = time.Time{}
			waiting++
			continue
		}

		if s.slotSince.IsZero() {
			s.slotSince = now
			l.changed.Fire()
		}
		if !s.idle(now) {
			sending++
		}
	}
	return sending, waiting
}

// idle reports whether the sender has no slot or does not use it. The caller holds the link's mu.
func (s *sender) idle(now time.Time) bool {
	return now.Sub(s.slotSince) >= keepAliveInterval && now.After(s.nextRead)
}

// leave passes the slot on.
func (s *sender) leave() {
	l := s.link
	l.mu.Lock()
	l.senders = slices.DeleteFunc(l.senders, func(other *sender) bool { return other == s })
	l.mu.Unlock()
	l.changed.Fire()
}

// ReadAt implements io.ReaderAt.
func (s *sender) ReadAt(p []byte, off int64) (int, error) {
	if off == 0 {
		s.endRequest()
	}
	s.beginRead()

	waits := !s.maySend()
	startsLate := s.delayed && off < s.size/8
	if (waits || startsLate) && s.link.limited() {
		s.cancel(errNoSlot)
		return 0, errNoSlot
	}
	if waits {
		s.delayed = true
		if err := s.link.await(s.ctx, time.After(keepAliveInterval), s.maySend); err != nil {
			return 0, err
		}
	}

	s.link.reading.add(1)
	n, err := s.body.ReadAt(p, off)
	s.link.reading.add(-1)
	s.link.sent.Add(int64(n))
	s.endRead(off + int64(n))
	return n, err
}

func (s *sender) beginRead() {
	s.link.mu.Lock()
	defer s.link.mu.Unlock()
	s.finished = false
	s.nextRead = time.Now().Add(stall.MaxUploadGap)
	if s.firstRead.IsZero() {
		s.firstRead = time.Now()
	}

	s.lastRead = time.Now()
	outlasted := time.Since(s.firstRead).Seconds() > timeLimitMargin*s.link.timeLimit.Seconds()
	if outlasted || s.link.lastCut.expired() {
		s.link.lastCut.confirmed = false
		s.link.timeLimit = 0
	}
}

func (s *sender) endRead(position int64) {
	s.link.mu.Lock()
	defer s.link.mu.Unlock()
	s.position = position

	// A socket accepts bytes in bursts, which are far apart on a very thin link. Once the sender's rate
	// is known, the next read is due when the socket has had the time to drain.
	gap := stall.MaxUploadGap.Seconds()
	if delivered := position - socketBytes; delivered > 0 {
		drain := time.Since(s.firstRead).Seconds() * socketBytes / float64(delivered)
		gap = min(gap, keepAliveInterval.Seconds()+drain)
	}
	s.nextRead = time.Now().Add(time.Duration(gap * float64(time.Second)))

	// The link must not be idle while the store prepares its response.
	if position == s.size {
		s.finished = true
		s.link.assign()
	}
}

// counts returns the numbers of senders that use a slot and that wait for one.
func (l *uplink) counts() (sending, waiting int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.assign()
}

// starting reports whether a sender that had its slot at the given time has yet to begin reading.
// That lasts for at most keepAliveInterval.
func (l *uplink) starting(at time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.senders, func(s *sender) bool {
		return s.firstRead.IsZero() && !s.slotSince.After(at) && !s.idle(time.Now())
	})
}

func (l *uplink) setSlots(slots int, bottleneck status.Limit) {
	l.mu.Lock()
	l.slots = slots
	l.bottleneck = bottleneck
	l.assign()
	l.mu.Unlock()

	l.dispatch.Wake()
}

// state returns the arguments of the last setSlots.
func (l *uplink) state() (slots int, bottleneck status.Limit) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.slots, l.bottleneck
}

// maxUploads returns how many uploads of large segments are useful. Behind a bottleneck, that is
// enough to try twice the slots, plus one that waits for its response. More would only let their
// claims expire.
func (l *uplink) maxUploads() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.bottleneck == status.NoLimit || len(l.senders) == 0 {
		return math.MaxInt
	}
	return 2*l.slots + 1
}
