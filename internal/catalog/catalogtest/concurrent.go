package catalogtest

import (
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
)

// StagingTopicID is the id of the second topic of [TwoClusters].
const StagingTopicID = "AAAAAAAAAAAAAAAAAAAAAg"

// TwoClusters returns the store of two clusters that run at the same time with one id. Each has a partition t-0.
// Production's has [TopicID] and 10 records, and was deleted. Staging's has 3 records.
func TwoClusters(t *testing.T) *Bucket {
	b := New(t)
	for node, one := range []struct {
		volume, id string
		end        uint64
		deleted    time.Time
	}{{"production", TopicID, 10, time.Now()}, {"staging", StagingTopicID, 3, time.Time{}}} {
		r := b.Replica(one.volume, node, 0)
		r.Private, r.Topic = true, one.id
		r.Log("t-0").Upload(0, one.end)
		r.PutManifests()

		state := &clusterstate.State{Cluster: Cluster, Directory: one.volume, Topics: []clusterstate.Topic{{Name: "t", ID: one.id, Partitions: 1}}}
		state.Groups = []clusterstate.Group{{Name: "billing", Offsets: []clusterstate.Offset{{TopicID: one.id, Offset: 1}}}}
		for _, minutes := range []int{4, 2} {
			state.Captured = time.Now().Add(-time.Duration(minutes-node) * time.Minute)
			if err := clusterstate.WritePoint(t.Context(), bucket.Plain(b), Prefix, one.volume, &clusterstate.Point{State: state, Ended: state.Captured}); err != nil {
				t.Fatal(err)
			}
		}
		state.Topics[0].Deleted = one.deleted
		if err := clusterstate.Write(t.Context(), bucket.Plain(b), Prefix, one.volume, state); err != nil {
			t.Fatal(err)
		}
	}
	return b
}
