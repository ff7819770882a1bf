package overview

import (
	"context"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/metrics/status"
)

// A mount that cannot write to the store cannot say so in its summary, and its heartbeat is overdue only much
// later. The recovery points show it within the loss that the backup announces.

// writesPoints reports whether the volume's summary promises recovery points.
func (v *Volume) writesPoints() bool {
	return v != nil && !v.Clone && v.Summary != nil && v.Summary.PointIntervalSeconds > 0 && !v.Summary.BrokerStopped
}

// addLastPoints gives the volumes the time of their cluster's last recovery point.
func (r reader) addLastPoints(ctx context.Context, volumes []*Volume) error {
	last := map[string]time.Time{}
	for _, v := range volumes {
		if !v.writesPoints() {
			continue
		}

		if _, isListed := last[v.cluster]; !isListed {
			points, _, err := clusterstate.ListPoints(ctx, r.store, r.prefix, v.cluster)
			if err != nil {
				return err
			}
			last[v.cluster] = time.Time{}
			if len(points) > 0 {
				last[v.cluster] = points[len(points)-1].Ended
			}
		}
		v.lastPoint = last[v.cluster]
	}
	return nil
}

// checkLastPoint reports a running broker whose cluster has stopped writing recovery points.
func (v *Volume) checkLastPoint(now time.Time) {
	if v.lastPoint.IsZero() {
		return
	}

	interval := time.Duration(v.Summary.PointIntervalSeconds * float64(time.Second))
	since := slices.MaxFunc([]time.Time{v.lastPoint, v.claimed, v.Summary.BrokerChanged}, time.Time.Compare)
	if now.Sub(since) > clusterstate.AnnouncedLoss(interval) {
		v.add(status.Problem{
			Code: "backup-behind", Severity: status.SeverityError, Since: v.lastPoint,
			Problem: "the recovery points have stopped, so the store is not known to have later records",
			Fix:     "run `tierfs status` on the broker, whose mount may be unable to write to the store, or to reach Kafka",
		})
	}
}
