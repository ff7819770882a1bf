package clusterwatch

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
)

// ownPoints returns the listed points that this cluster may expire. If another cluster with the same id has run at
// the same time, it records that in the progress. Neither that cluster's points nor the proof may then expire.
func (w *Watcher) ownPoints(ctx context.Context, listed []clusterstate.StoredPoint, progress *clusterstate.Progress) ([]clusterstate.StoredPoint, error) {
	// The same points are compared in each interval, so the watcher keeps what the comparison needs.
	b := w.opt.Backup
	known := w.compared
	w.compared = map[string]*clusterstate.Point{w.previous.Key(b.Prefix, b.Volume()): w.previous}
	read := func(ctx context.Context, stored clusterstate.StoredPoint) (p *clusterstate.Point, err error) {
		p = cmp.Or(w.compared[stored.Key], known[stored.Key])
		if p == nil {
			p, err = clusterstate.UsablePoints(b.Store)(ctx, stored)
		}
		if p != nil {
			state := &clusterstate.State{OffsetsTopic: p.State.OffsetsTopic, Captured: p.State.Captured, Topics: p.State.Topics}
			w.compared[stored.Key] = &clusterstate.Point{State: state, Ended: p.Ended, Bootstrap: p.Bootstrap}
		}
		return p, err
	}
	lifetimes, err := clusterstate.Timeline{Points: listed, Read: read}.Concurrent(ctx)
	if err != nil {
		return nil, err
	}

	progress.OtherCluster, progress.OtherClusterSeen = "", time.Time{}
	if lifetimes == nil {
		return listed, nil
	}
	var own []clusterstate.StoredPoint
	for _, l := range slices.Backward(lifetimes) {
		isWitness := func(p clusterstate.StoredPoint) bool { return slices.Contains(l.Witnesses, p.Key) }
		if l.Last.State.SharesTopic(w.state) {
			own = slices.DeleteFunc(l.Points, isWitness)
		} else {
			progress.OtherCluster, progress.OtherClusterSeen = l.Last.Bootstrap, l.Last.Ended
		}
	}
	return own, nil
}

// OtherCluster names the brokers of another cluster with this id whose mounts are writing points under the prefix.
// It returns "" if there is none, or if w is nil.
func (w *Watcher) OtherCluster() string {
	if w == nil {
		return ""
	}
	p := w.progress.Load()
	if w.opt.Clock.Now().Sub(p.OtherClusterSeen) > max(bucket.HeartbeatTimeout, 3*w.opt.Interval) {
		return ""
	}
	return cmp.Or(p.OtherCluster, "unknown brokers")
}
