package logview

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestPrefetchTakesHalfOfTheMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 1000
		c := newMemo[int, int](4 * (size + entryCost))
		defer c.Close()

		var loads atomic.Int32
		prefetch := func(want int32) {
			t.Helper()
			for key := range 4 {
				c.Prefetch(key, size, func(context.Context) (int, int64, error) {
					loads.Add(1)
					return key, size, nil
				})
			}
			synctest.Wait()
			if got := loads.Load(); got != want {
				t.Errorf("got %d loads, want %d", got, want)
			}
		}
		prefetch(2)
		c.Release(0)
		prefetch(3)
	})
}
