package diskpacer

import (
	"testing"
	"time"
)

// Each download takes a second for 8 MiB, so a disk needs an eighth as many as it takes MiB a second.
func TestSlotsFollowTheDisk(t *testing.T) {
	for name, c := range map[string]struct {
		device
		least, most int
	}{
		"a fast volume":    {device{mibPerSecond: 1000, iops: 16000, writeDepth: 1}, 23, 24},
		"a small volume":   {device{mibPerSecond: 16, iops: 750, writeDepth: 1}, minSlots, 5},
		"a distant volume": {distantVolume(), 10, 24},
	} {
		simulate(t, c.device, 0, func(t *testing.T, s *simulation) {
			slots := s.NewSlots(Warm, 24)
			const downloads = 600
			limits := 0
			for range downloads {
				slots.Acquire()
				slots.mu.Lock()
				limits += slots.limit
				slots.mu.Unlock()

				s.running.Go(func() {
					defer slots.Release()
					time.Sleep(time.Second)
					_ = Write(s.For(s.ctx, Warm), 0, 8*mib, func(_, n int64) error {
						time.Sleep(time.Until(s.submit(writing, 0, n)))
						return nil
					})
				})
			}

			if mean := limits / downloads; mean < c.least || mean > c.most {
				t.Errorf("%d downloads at a time on %s", mean, name)
			}
		})
	}
}
