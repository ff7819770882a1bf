package gc_test

import (
	"errors"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/recovery/gc"
)

// The points stay while the cluster has a volume, whichever volume has written them.
func TestRemovesPointsWithTheLastVolume(t *testing.T) {
	withBackups(t, func(w *world, _, _ *catalogtest.Replica) {
		for _, cluster := range []string{catalogtest.Cluster, "another"} {
			point := &clusterstate.Point{State: &clusterstate.State{Cluster: cluster}, Ended: time.Now()}
			w.do(clusterstate.WritePoint(t.Context(), bucket.Plain(w), "p", "other", point))
			w.do(clusterstate.WriteLease(t.Context(), bucket.Plain(w), "p", cluster, &clusterstate.Lease{Volume: "other"}))
		}
		dir := bucket.PointDir("p", catalogtest.Cluster)
		w.put(dir+"/notes.txt", "x")
		before := w.keys(bucket.PointsDir)
		if err := w.run(w.plan("v")); !errors.Is(err, gc.ErrNeeded) {
			t.Fatal(err)
		}
		w.do(w.run(w.plan("other")))
		w.same("points", w.keys(bucket.PointsDir), before)
		w.do(w.run(w.plan("v")))
		w.same("the cluster's points", w.keys(dir), []string{dir + "/notes.txt"})
		if others := w.keys(bucket.PointDir("p", "another")); len(others) != 2 {
			t.Errorf("another cluster has %v", others)
		}
	})
}
