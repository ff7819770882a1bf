package objstore

import (
	"context"
	"errors"
	"sync/atomic"
)

// LastError records the latest failure of calls that are still being retried, so that a caller that
// does not wait for the final result can report why the calls are slow. Its methods are safe for
// concurrent use.
type LastError struct{ err atomic.Pointer[error] }

// Get returns the latest failure, or nil.
func (l *LastError) Get() error {
	if err := l.err.Load(); err != nil {
		return *err
	}
	return nil
}

type lastErrorKey struct{}

// WithLastError returns a context for which [WithRetry] records each failed attempt in l.
func WithLastError(ctx context.Context, l *LastError) context.Context {
	return context.WithValue(ctx, lastErrorKey{}, l)
}

// noteError records err in the context's LastError, if there is one. ErrOpen does not replace an
// earlier error, which has the actual cause.
func noteError(ctx context.Context, err error) {
	l, _ := ctx.Value(lastErrorKey{}).(*LastError)
	if l != nil && (!errors.Is(err, ErrOpen) || l.err.Load() == nil) {
		l.err.Store(&err)
	}
}
