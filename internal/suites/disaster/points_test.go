package disaster

import (
	"maps"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
)

// pointInterval is the time between two recovery points of a cluster that does not change.
const pointInterval = 5 * time.Minute

// point is the true state of the cluster at a recovery point.
type point struct {
	time time.Time
	logs map[*partition]pointLog
}

// pointLog is the true log of a partition at a recovery point.
type pointLog struct {
	start     uint64
	tip       *batch
	epoch     int
	offline   bool
	compacted bool
}

func (l pointLog) batches() []*batch {
	if l.start == l.tip.end() {
		return nil
	}
	return l.tip.since(l.start)
}

func (p *partition) topic() string { return strings.TrimSuffix(p.name, "-0") }

// writePoint stores a recovery point as a mount would, if one is due and a broker is running.
func (w *world) writePoint() {
	now := &point{time: time.Now(), logs: map[*partition]pointLog{}}
	for _, p := range w.livePartitions() {
		now.logs[p] = pointLog{p.start, p.tip, p.epoch, p.leader == nil || !p.leader.running(), p.compacted}
	}
	writers := w.runningBrokers()
	last := w.pointBefore(now.time)
	if len(writers) == 0 || (last != nil && (last.time.Equal(now.time) || (maps.Equal(last.logs, now.logs) && time.Since(last.time) < pointInterval))) {
		return
	}
	date := writers[0].pointDate()
	state := &clusterstate.State{Cluster: clusterID, Captured: date}
	stored := &clusterstate.Point{State: state, Ended: date, Logs: map[string][]clusterstate.Log{}}
	for p, l := range now.logs {
		settings := map[string]string{"cleanup.policy": "delete"}
		if l.compacted {
			settings["cleanup.policy"] = "compact,delete"
		}
		state.Topics = append(state.Topics, clusterstate.Topic{Name: p.topic(), ID: p.topicID, Partitions: 1, Replicas: 1, Effective: settings})
		stored.Logs[p.topicID] = []clusterstate.Log{{Start: int64(l.start), End: int64(l.tip.end()), Epoch: int32(l.epoch)}}
		if l.offline {
			stored.Logs[p.topicID] = []clusterstate.Log{{End: clusterstate.UnknownEnd, Epoch: -1}}
		}
	}
	state.Sort()
	w.must(clusterstate.WritePoint(w.t.Context(), writers[0].store(), w.prefix, writers[0].name, stored))
	w.points = append(w.points, now)
}

// pointBefore returns the last point that is not after a time, or nil.
func (w *world) pointBefore(at time.Time) (last *point) {
	for _, p := range w.points {
		if !p.time.After(at) {
			last = p
		}
	}
	return last
}
