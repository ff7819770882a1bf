package linux

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// ErrHung reports that a function has not returned in time.
var ErrHung = errors.New("does not respond")

// AbandonAfter returns the results of f, unless the timeout or ctx ends first. f then keeps its goroutine and a
// thread until the kernel lets it return, so it must not write to a descriptor that the caller closes.
func AbandonAfter[T any](ctx context.Context, timeout time.Duration, f func() (T, error)) (none T, _ error) {
	var (
		result T
		err    error
	)
	returned := make(chan struct{})
	go func() {
		defer close(returned)
		result, err = f()
	}()

	select {
	case <-returned:
		return result, err
	case <-ctx.Done():
		return none, context.Cause(ctx)
	case <-time.After(timeout):
		return none, fmt.Errorf("%w within %v", ErrHung, timeout)
	}
}

// PingLocks acquires and releases each lock in turn, for a liveness probe. It never holds two locks
// at once, so the caller need not know their order.
func PingLocks(locks ...sync.Locker) {
	for _, l := range locks {
		func() {
			l.Lock()
			defer l.Unlock()
		}()
	}
}
