package coldread

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// causeOf returns the error of a read that waited with the context wait, which watch has derived from
// ctx. That is the error of the check if it ended the wait, even if a deadline expired at the same moment.
func causeOf(ctx, wait context.Context, err error) error {
	if err == nil || IsFinal(err) || wait.Err() == nil || ctx.Err() != nil {
		return err
	}
	cause := context.Cause(wait)
	switch {
	case errors.Is(err, cause):
		return err
	case errors.Is(err, ErrUnavailable): // it may name the store's error
		return fmt.Errorf("%w: %w", cause, err)
	}
	return cause
}

// watch returns a context that is canceled when check, which is called periodically, returns an
// error. That error is the context's cause. The caller must call stop.
func watch(ctx context.Context, every time.Duration, check func(now time.Time) error) (_ context.Context, stop func()) {
	watched, end := context.WithCancelCause(ctx)
	var checking sync.WaitGroup
	checking.Go(func() {
		tick := time.NewTicker(every)
		defer tick.Stop()
		for {
			select {
			case <-watched.Done():
				return
			case now := <-tick.C:
				if err := check(now); err != nil {
					end(err)
					return
				}
			}
		}
	})
	return watched, func() {
		end(nil)
		checking.Wait()
	}
}
