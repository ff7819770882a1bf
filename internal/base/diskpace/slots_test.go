package diskpace

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSlotsFollowTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pacer := New(nil)
		slots := pacer.NewSlots(Warm, 24)
		limitWith := func(latency time.Duration) int {
			for range 30 {
				slots.Acquire()
				err := Write(pacer.For(t.Context(), Warm), 0, mib, func(_, _ int64) error {
					time.Sleep(latency)
					return nil
				})
				if err != nil {
					t.Fatal(err)
				}
				slots.Release()
			}
			return slots.limit
		}

		if fast, slow := limitWith(time.Millisecond), limitWith(50*time.Millisecond); fast != 24 || slow != minSlots {
			t.Errorf("%d downloads at a time on a fast disk, and %d on a slow one", fast, slow)
		}
	})
}
