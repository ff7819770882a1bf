package clusterwatch

import (
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
)

// A partition has the offsets 0 to 99 in epoch 1. A new daemon writes each of the following points.
func TestFallenEndIsReported(t *testing.T) {
	type logs = []clusterstate.Log
	offline := clusterstate.Log{End: clusterstate.UnknownEnd, Epoch: -1}
	for name, c := range map[string]struct {
		later logs
		lost  int64
	}{
		"emptied":                {logs{{Epoch: 2}}, 100},
		"offline first":          {logs{offline, offline, {End: 10, Epoch: 2}}, 90},
		"refilled later":         {logs{{Epoch: 2}, {End: 200, Epoch: 2}}, 100},
		"more than half":         {logs{{End: 49, Epoch: 2}}, 51},
		"half":                   {logs{{End: 50, Epoch: 2}}, 0},
		"another replica leads":  {logs{offline, {End: 100, Epoch: 2}}, 0},
		"an old leader responds": {logs{{End: 10}}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.history = time.Hour
				first := w.pointWith(clusterstate.Log{End: 100, Epoch: 1})
				last := first
				for _, l := range c.later {
					last = w.pointWith(l)
				}

				all, _ := accidentsOf(last)
				if int64(len(all)) != min(c.lost, 1) {
					w.t.Fatalf("the accidents are %v", all)
				}
				for _, one := range all {
					search := comparison{backup: w.opt.Backup, next: last, read: map[string]*clusterstate.Point{}}
					queries := search.queriesBefore(w.t.Context(), one)
					if one.Lost != c.lost || one.Had != 100 || !one.Before.Equal(first.Ended) || len(queries) != 1 {
						w.t.Errorf("%#v has the queries %v", one, queries)
					}
				}
			})
		})
	}
}

// pointWith stores the next point of a cluster that has one partition.
func (w *world) pointWith(l clusterstate.Log) *clusterstate.Point {
	time.Sleep(interval)
	topic := clusterstate.Topic{Name: "t", ID: "id", Effective: map[string]string{"retention.ms": week}}
	p := &clusterstate.Point{
		State: &clusterstate.State{Cluster: "c", Captured: time.Now(), Topics: []clusterstate.Topic{topic}},
		Ended: time.Now(), Logs: map[string][]clusterstate.Log{"id": {l}},
	}
	w.do(w.addChanges(w.t.Context(), p))
	w.do(clusterstate.WritePoint(w.t.Context(), bucket.Plain(w.store), "", "v", p))
	return p
}
