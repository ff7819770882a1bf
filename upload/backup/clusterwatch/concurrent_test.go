package clusterwatch

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
)

// otherCluster returns a cluster without topics that has the id and the store of w. Like w's, it has no
// __consumer_offsets, so the points of both are in series 0.
func (w *world) otherCluster() *world {
	other := &world{t: w.t, store: w.store, cluster: w.cluster, directory: "other"}
	var err error
	other.kafka, err = kfake.NewCluster(kfake.NumBrokers(2), kfake.Ports(3, 4), kfake.ClusterID("c"), kfake.ListenFn(other.network.Listen))
	w.do(err)
	w.t.Cleanup(other.kafka.Close)
	other.Watcher = other.mount("other")
	return other
}

// staggered runs one round of each mount after an interval, a second apart.
func (w *world) staggered(mounts ...*Watcher) {
	time.Sleep(interval - time.Duration(len(mounts))*time.Second)
	for _, m := range mounts {
		time.Sleep(time.Second)
		m.round(w.t.Context())
	}
}

// pointsWith returns the keys of the stored points that have a topic.
func (w *world) pointsWith(id string) (keys []string) {
	for _, stored := range w.points() {
		p, err := clusterstate.ReadPoint(w.t.Context(), bucket.Plain(w.store), stored)
		w.do(err)
		if p.State.Topic(id) != nil {
			keys = append(keys, stored.Key)
		}
	}
	return keys
}

func TestTwoClustersWithOneID(t *testing.T) {
	inWorld(t, func(w *world) {
		id := w.next().Topics[0].ID
		staging := w.otherCluster()
		staging.create("orders", "5")
		mounts := []*Watcher{w.Watcher, w.mount("f"), staging.Watcher, staging.mount("g")}
		for range 4 {
			w.staggered(mounts...)
		}

		for i, m := range mounts {
			volume := m.opt.Backup.Volume()
			if m.OtherCluster() == "" {
				t.Errorf("%s reports no other cluster", volume)
			}
			s, err := clusterstate.Read(t.Context(), bucket.Plain(w.store), "", volume)
			w.do(err)
			if isProduction := i < 2; s == nil || len(s.Topics) != 1 || (s.Topics[0].ID == id) != isProduction {
				t.Errorf("%s has saved %+v", volume, s)
			}
		}

		// Production is lost. Staging expires neither its points, nor the proof that both have run.
		before := w.pointsWith(id)
		for range 3 * recentPoints {
			time.Sleep(3 * time.Hour)
			w.staggered(staging.Watcher)
		}
		if after := w.pointsWith(id); len(before) < 5 || !slices.Equal(after, before) {
			t.Errorf("production has %d of its %d points", len(after), len(before))
		}
		points := w.points()
		lifetimes, err := clusterstate.Timeline{Points: points, Read: clusterstate.UsablePoints(bucket.Plain(w.store))}.Concurrent(t.Context())
		if len(lifetimes) != 2 || len(points) >= len(before)+3*recentPoints || staging.OtherCluster() != "" {
			t.Errorf("%d clusters in %d points, %v; staging reports %q", len(lifetimes), len(points), err, staging.OtherCluster())
		}
	})
}

// A cluster does not follow the lease of another one that has no topics, and that one gives way.
func TestEmptyClusterWithTheSameID(t *testing.T) {
	inWorld(t, func(w *world) {
		staging := w.otherCluster()
		w.staggered(staging.Watcher)
		for range 3 {
			w.staggered(w.Watcher, staging.Watcher)
		}

		w.checkOrders(w.next(), w.Latest().Topics[0].ID, false)
		s, err := clusterstate.Read(t.Context(), bucket.Plain(w.store), "", "other")
		w.do(err)
		if len(w.points()) != 5 || len(w.pointsWith(w.Latest().Topics[0].ID)) != 4 || len(s.Topics) > 0 {
			t.Errorf("%d points; staging has saved %+v", len(w.points()), s)
		}
	})
}

// Each case ends with two writers in turn, which is what two clusters look like in a listing.
func TestOneClusterAtATimeSharesNoID(t *testing.T) {
	for name, successor := range map[string]func(w *world) []*Watcher{
		"a replaced disk": func(w *world) []*Watcher {
			w.directory = "new"
			return []*Watcher{w.mount("new"), w.mount("f")}
		},
		"a clone": func(w *world) []*Watcher {
			clone := w.otherCluster()
			clone.create("orders", "5")
			return []*Watcher{w.Watcher, clone.mount("clone"), w.mount("f")}
		},
		"the only topic is recreated": func(w *world) []*Watcher {
			w.do(w.kafka.DeleteTopic("orders"))
			w.create("orders", "5")
			return []*Watcher{w.mount("f"), w.Watcher}
		},
		"a new cluster on new volumes": func(w *world) []*Watcher {
			next := w.otherCluster()
			next.create("orders", "5")
			return []*Watcher{next.Watcher, next.mount("g")}
		},
		"a new cluster on the old volumes": func(w *world) []*Watcher {
			next := w.otherCluster()
			next.create("orders", "5")
			return []*Watcher{next.mount("v"), next.mount("f")}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				takeTurns := func(mounts ...*Watcher) {
					for _, m := range slices.Concat(mounts, mounts) {
						for range 4 { // until the lease has expired
							w.staggered(m)
							if other := m.OtherCluster(); other != "" {
								t.Fatalf("%s reports the cluster on %s", m.opt.Backup.Volume(), other)
							}
						}
					}
				}
				takeTurns(w.Watcher, w.mount("f"))
				takeTurns(successor(w)...)
			})
		})
	}
}
