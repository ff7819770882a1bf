//go:build nightly

package realign

import "testing"

func TestBrokerFails(t *testing.T) {
	for name, id := range map[string]int32{"follower": 1, "leader": 2, "replaced": 3, "spare": 4} {
		t.Run(name, func(t *testing.T) {
			atEveryStep(t, func(w *world, _ func()) error {
				if w.brokers[id] != nil {
					w.stop(id)
				}
				return nil
			})
		})
	}
}

func TestInterrupted(t *testing.T) {
	atEveryStep(t, func(_ *world, interrupt func()) error {
		interrupt()
		return nil
	})
}
