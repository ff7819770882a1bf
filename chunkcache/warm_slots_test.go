package chunkcache

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/base/diskpace"
)

func TestWarmFollowsTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pacer := diskpace.New(nil)
		slots := newWarmSlots(pacer, 24)
		limitWith := func(latency time.Duration) int {
			for range 30 {
				slots.acquire()
				err := diskpace.Write(pacer.For(t.Context(), diskpace.Warm), 0, mib, func(_, _ int64) error {
					time.Sleep(latency)
					return nil
				})
				if err != nil {
					t.Fatal(err)
				}
				slots.release()
			}
			return slots.limit
		}

		if fast, slow := limitWith(time.Millisecond), limitWith(50*time.Millisecond); fast != 24 || slow != minWarmSlots {
			t.Errorf("%d chunks at a time on a fast disk, and %d on a slow one", fast, slow)
		}
	})
}
