package objstore

import (
	"context"
	"sync/atomic"
)

// Priority is how urgent a call is to whoever makes it; see [Gate]. The zero value is Ordinary.
type Priority int8

// The classes, the most urgent first.
const (
	// Resumed: a call that continues an interrupted one and still holds something that others may need, such as memory. It never queues.
	Resumed Priority = 3 - iota
	// Waiting: a reader or a writer waits for the answer.
	Waiting
	// Pressed: an upload that makes room on a disk that is too full, or a call that all uploads wait for.
	Pressed
	// Ordinary: other uploads, and read-ahead.
	Ordinary
	// Housekeeping: deletions and checks.
	Housekeeping
)

// Urgency is the priority of calls that may become more urgent while they wait. All
// methods may be called in parallel, Raise also on nil.
type Urgency struct {
	p    atomic.Int32
	gate atomic.Pointer[Gate] // the gate that such a call entered last
}

// NewUrgency returns an urgency of p.
func NewUrgency(p Priority) *Urgency {
	u := &Urgency{}
	u.p.Store(int32(p))
	return u
}

// Raise makes the calls at least as urgent as p, also those that are queued. It does not block.
func (u *Urgency) Raise(p Priority) {
	for u != nil {
		was := u.p.Load()
		if was >= int32(p) {
			return
		}
		if !u.p.CompareAndSwap(was, int32(p)) {
			continue
		}
		if g := u.gate.Load(); g != nil {
			g.recheck()
		}
	}
}

func (u *Urgency) priority() Priority { return Priority(u.p.Load()) }

type urgencyKey struct{}

// WithUrgency says how urgent the calls are that are made with the context.
func WithUrgency(ctx context.Context, u *Urgency) context.Context {
	return context.WithValue(ctx, urgencyKey{}, u)
}

// WithPriority is WithUrgency for calls that stay as urgent as they are.
func WithPriority(ctx context.Context, p Priority) context.Context {
	return WithUrgency(ctx, NewUrgency(p))
}

// PriorityOf returns how urgent calls with the context are now.
//
// Deprecated: tierfs uses it only in a test.
func PriorityOf(ctx context.Context) Priority {
	return urgencyOf(ctx, NewUrgency(Ordinary)).priority()
}

// urgencyOf returns what WithUrgency said last, or u.
func urgencyOf(ctx context.Context, u *Urgency) *Urgency {
	if said, ok := ctx.Value(urgencyKey{}).(*Urgency); ok && said != nil {
		return said
	}
	return u
}
