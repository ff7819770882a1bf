package overview

import (
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

func TestPointsHaveStopped(t *testing.T) {
	announced := clusterstate.AnnouncedLoss(2 * time.Second)
	for name, tc := range map[string]struct {
		age    time.Duration
		status summary.Summary
		want   string
	}{
		"within the announced loss":    {announced, summary.Summary{PointIntervalSeconds: 2}, "1 ok"},
		"beyond it":                    {announced + time.Second, summary.Summary{PointIntervalSeconds: 2}, "1 error backup-behind"},
		"the broker has stopped":       {2 * announced, summary.Summary{PointIntervalSeconds: 2, BrokerStopped: true}, "1 warning broker-down"},
		"the mount promises no points": {2 * announced, summary.Summary{}, "1 ok"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.mount(1, func(s *summary.Summary) {
					s.PointIntervalSeconds = tc.status.PointIntervalSeconds
					s.BrokerStopped = tc.status.BrokerStopped
				})
				point := &clusterstate.Point{State: &clusterstate.State{Cluster: catalogtest.Cluster, Captured: time.Now()}, Ended: time.Now()}
				w.do(clusterstate.WritePoint(w.t.Context(), w.store, prefix, "kafka-1", point))

				time.Sleep(tc.age)
				w.expect(tc.want)
			})
		})
	}
}
