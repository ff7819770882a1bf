package objstore

import (
	"context"
	"sync/atomic"
)

// Priority is the urgency class of a call; see [Limiter]. The zero value is Ordinary.
type Priority int8

// The priority classes, most urgent first.
const (
	// Resumed is for a call that continues an interrupted call and still occupies a shared
	// resource, such as memory. Such a call never queues.
	Resumed Priority = 3 - iota
	// Waiting is for a call that a reader or a writer waits for.
	Waiting
	// DiskPressure is for an upload that relieves disk pressure, and for a call that all uploads wait
	// for.
	DiskPressure
	// Ordinary is for other uploads and for read-ahead.
	Ordinary
	// Housekeeping is for deletions and checks.
	Housekeeping
)

// Urgency is a priority that can rise while its calls wait. All methods are safe for concurrent
// use, and Raise may be called on nil.
type Urgency struct {
	p       atomic.Int32
	limiter atomic.Pointer[Limiter] // the limiter that one of the calls entered last
}

// NewUrgency returns an Urgency with the initial priority p.
func NewUrgency(p Priority) *Urgency {
	u := &Urgency{}
	u.p.Store(int32(p))
	return u
}

// Raise raises the priority to at least p, including for calls that are already queued. It does not
// block.
func (u *Urgency) Raise(p Priority) {
	for u != nil {
		was := u.p.Load()
		if was >= int32(p) {
			return
		}
		if !u.p.CompareAndSwap(was, int32(p)) {
			continue
		}
		if g := u.limiter.Load(); g != nil {
			g.recheck()
		}
	}
}

func (u *Urgency) priority() Priority { return Priority(u.p.Load()) }

type urgencyKey struct{}

// WithUrgency returns a context whose calls have the priority u.
func WithUrgency(ctx context.Context, u *Urgency) context.Context {
	return context.WithValue(ctx, urgencyKey{}, u)
}

// WithPriority is like WithUrgency, for a priority that does not change.
func WithPriority(ctx context.Context, p Priority) context.Context {
	return WithUrgency(ctx, NewUrgency(p))
}

// PriorityOf returns the current priority of calls that use ctx.
func PriorityOf(ctx context.Context) Priority {
	return urgencyOf(ctx, NewUrgency(Ordinary)).priority()
}

// urgencyOf returns the Urgency that ctx carries, or else u.
func urgencyOf(ctx context.Context, u *Urgency) *Urgency {
	if carried, ok := ctx.Value(urgencyKey{}).(*Urgency); ok && carried != nil {
		return carried
	}
	return u
}
