package upload

import (
	"context"
	"io"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/base/flow"
	"github.com/tierfs/tierfs/objstore"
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
// The oldest senders have the slots. A sender without a slot does not begin its request. If it has
// begun already, it sends just enough to keep the request alive, so no byte is sent twice.
type uplink struct {
	sent     atomic.Int64 // bytes of all senders
	reading  atomic.Int64 // nanoseconds that they have waited for those bytes
	changed  signal       // fires when senders or slots has changed
	dispatch wakeup       // tells the uploader that maxUploads may have risen

	mu         sync.Mutex // guards the fields below; taken after the uploader's mu
	senders    []*sender  // oldest first
	slots      int
	bottleneck flow.Limit // why more slots did not help; None if that is not known
}

func newUplink(dispatch wakeup) *uplink { return &uplink{dispatch: dispatch, slots: 1} }

// sender is the body of a segment's PUT.
type sender struct {
	link *uplink
	ctx  context.Context
	body io.ReaderAt
	size int64
}

// join waits until a body may be sent. Unless it fails, the caller must call leave after the PUT.
func (l *uplink) join(ctx context.Context, body objstore.Body) (*sender, error) {
	s := &sender{link: l, ctx: ctx, body: body.R, size: body.Size}
	l.mu.Lock()
	l.senders = append(l.senders, s)
	l.mu.Unlock()
	l.changed.fire()

	if err := l.await(ctx, nil, s.maySend); err != nil {
		s.leave()
		return nil, err
	}
	return s, nil
}

// await waits until done returns true or timeout delivers. It fails only if ctx ends.
func (l *uplink) await(ctx context.Context, timeout <-chan time.Time, done func() bool) error {
	for {
		changed := l.changed.wait()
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

// maySend reports whether the sender has a slot, or has left.
func (s *sender) maySend() bool {
	s.link.mu.Lock()
	defer s.link.mu.Unlock()
	return slices.Index(s.link.senders, s) < s.link.slots
}

// leave passes the slot on. It is idempotent.
func (s *sender) leave() {
	l := s.link
	l.mu.Lock()
	l.senders = slices.DeleteFunc(l.senders, func(other *sender) bool { return other == s })
	l.mu.Unlock()
	l.changed.fire()
}

// ReadAt implements io.ReaderAt.
func (s *sender) ReadAt(p []byte, off int64) (int, error) {
	if !s.maySend() {
		if err := s.link.await(s.ctx, time.After(keepAliveInterval), s.maySend); err != nil {
			return 0, err
		}
	}

	began := time.Now()
	n, err := s.body.ReadAt(p, off)
	s.link.reading.Add(int64(time.Since(began)))
	s.link.sent.Add(int64(n))

	// The link must not be idle while the store prepares its response.
	if off+int64(n) == s.size {
		s.leave()
	}
	return n, err
}

// counts returns the numbers of senders with and without a slot.
func (l *uplink) counts() (sending, waiting int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	sending = min(len(l.senders), l.slots)
	return sending, len(l.senders) - sending
}

func (l *uplink) setSlots(slots int, bottleneck flow.Limit) {
	l.mu.Lock()
	l.slots = slots
	l.bottleneck = bottleneck
	l.mu.Unlock()

	l.changed.fire()
	l.dispatch.wake()
}

// state returns the arguments of the last setSlots.
func (l *uplink) state() (slots int, bottleneck flow.Limit) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.slots, l.bottleneck
}

// maxUploads returns how many uploads may run. Behind a bottleneck, that is enough to try twice the
// slots, plus one that waits for its response. More would only let their claims expire.
func (l *uplink) maxUploads() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.bottleneck == flow.None || len(l.senders) == 0 {
		return math.MaxInt
	}
	return 2*l.slots + 1
}
