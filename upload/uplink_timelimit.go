package upload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/stall"
	"github.com/tierfs/tierfs/upload/flow"
)

// A proxy may cut each request after a fixed time. The uplink takes a request that fails while it is
// sending for such a cut, and believes that time limit until another request outlasts it, or until
// it expires because no later cut has confirmed it. Meanwhile:
//
//   - Each cut takes a slot away, and the probe adds none that would make the requests too slow.
//   - The requests that have sent the most keep the slots, even against urgent ones.
//   - A request without a slot is canceled, because waiting would use up its time. So is one that has
//     waited already, and has sent little.
const (
	// usualTimeLimit is the default of Traefik.
	usualTimeLimit = time.Minute
	// minTimeLimit is the age below which a failure is an ordinary one.
	minTimeLimit = 5 * time.Second
	// timeLimitMargin is the factor by which a request must differ from the limit to be clear of it.
	timeLimitMargin = 1.25
	// timeLimitLifetime is how many times its own length an unconfirmed limit applies.
	timeLimitLifetime = 10
	// maxCuts is the number of cuts after which a PUT no longer waits for another slot. Segments that
	// never fit in the limit could otherwise take turns forever, without an error.
	maxCuts = 4
)

var errNoSlot = fmt.Errorf("%w: the request has lost its slot", context.Canceled)

// scheduledStore is the store for the PUT whose body is a sender.
type scheduledStore struct {
	objstore.Store
	sender   *sender
	activity *activity
}

// Put begins again whenever the request was canceled for lack of a slot.
func (st scheduledStore) Put(ctx context.Context, key string, body objstore.Body, opts objstore.PutOptions) (objstore.PutResult, error) {
	s := st.sender
	for {
		requestCtx, cancel := context.WithCancelCause(objstore.WithLastError(ctx, &s.failure))
		s.cancel = cancel
		result, err := st.Store.Put(requestCtx, key, body, opts)
		cancel(nil)
		if err == nil {
			return result, nil
		}

		s.endRequest()
		lostSlot := errors.Is(context.Cause(requestCtx), errNoSlot)
		failsByCuts := objstore.Retryable(err)
		if lostSlot {
			failsByCuts = s.cuts >= maxCuts
		}
		if s.cutTwice != nil && failsByCuts {
			return result, s.cutTwice
		}
		if !lostSlot {
			return result, err
		}

		st.activity.pause()
		resume := stall.Pause(ctx)
		err = s.link.await(ctx, nil, s.maySend)
		resume()
		st.activity.touch()
		if err != nil {
			return result, err
		}
	}
}

// endRequest learns from the end of a request that has not succeeded, if the sender has made one.
func (s *sender) endRequest() {
	l := s.link
	l.mu.Lock()
	defer l.mu.Unlock()

	// The store's own retries show only in s.failure.
	failure := s.failure.Get()
	failed := errors.Is(failure, objstore.ErrTransient) && !errors.Is(failure, s.handled)
	wasSending := s.position > 0 && !s.finished && !time.Now().After(s.nextRead)
	age, sent := s.lastRead.Sub(s.firstRead), s.position
	s.handled, s.position = failure, 0
	s.firstRead, s.delayed = time.Time{}, false
	if !failed || !wasSending || age < minTimeLimit {
		return
	}

	if similarAge(age, s.cutAfter) {
		s.cutTwice = fmt.Errorf("%w of about %v, which sufficed for %d %% of a segment: %w",
			flow.ErrTimeLimit, age.Round(time.Second), 100*sent/s.size, failure)
	}
	s.cutAfter = age
	s.cuts++
	l.recordCut(s.lastRead, age)

	sending, _ := l.assign()
	l.slots = max(sending-1, 1)
}

func similarAge(a, b time.Duration) bool { return (a - b).Abs() < a/10 }

// cut is the failure of a request that was sending.
type cut struct {
	at        time.Time
	age       time.Duration // of the request
	confirmed bool          // it has repeated an earlier cut
}

// expired reports whether the cut no longer counts as a time limit.
func (c cut) expired() bool { return !c.confirmed && time.Since(c.at) > timeLimitLifetime*c.age }

// recordCut makes the age of a request the time limit. The caller holds l.mu.
func (l *uplink) recordCut(at time.Time, age time.Duration) {
	// Simultaneous cuts may be one outage. A real limit may cut again only after it has expired here.
	gap := at.Sub(l.lastCut.at)
	repeats := gap >= minTimeLimit && gap < 2*timeLimitLifetime*age
	confirmed := similarAge(age, l.lastCut.age) && (repeats || l.lastCut.confirmed)

	l.lastCut = cut{at: at, age: age, confirmed: confirmed}
	l.timeLimit = age
}

func (l *uplink) lastCutAt() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lastCut.at
}

// limited reports whether a time limit is known.
func (l *uplink) limited() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.timeLimit > 0
}

// neededRate returns the rate in bytes per second at which the largest body just meets the time
// limit, or the usual one if none is known.
func (l *uplink) neededRate() float64 {
	l.mu.Lock()
	defer l.mu.Unlock()

	largest := int64(minScheduledSize)
	for _, s := range l.senders {
		largest = max(largest, s.size)
	}
	return float64(largest) / cmp.Or(l.timeLimit, usualTimeLimit).Seconds()
}
