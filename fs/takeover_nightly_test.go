//go:build nightly

package fs

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"
)

// TestModelTakeOverWithEvictions is TestModelTakeOver while segments are evicted and rehydrated.
func TestModelTakeOverWithEvictions(t *testing.T) {
	for seed := range takeoverSeeds() {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			m := tieredTest(t, withTakeover)
			ctx, cancel := context.WithCancel(t.Context())
			evicted, ended := 0, make(chan error)
			var serving sync.Mutex
			go func() {
				var err error
				for ctx.Err() == nil && err == nil {
					var n int
					serving.Lock()
					n, err = m.tryTierOut(ctx)
					serving.Unlock()
					evicted += n
				}
				if ctx.Err() != nil {
					err = nil
				}
				ended <- err
			}()
			stop := m.keepTakingOver(10*time.Millisecond, &serving)
			defer func() {
				cancel()
				check(t, <-ended)
				t.Logf("%d takeovers, %d evictions, %d GETs", stop(), evicted, m.store.Count("get"))
			}()
			runModel(t, m.in("t-0"), seed, true, nil)
		})
	}
}
