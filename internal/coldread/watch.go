package coldread

import (
	"context"
	"sync"
	"time"
)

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
