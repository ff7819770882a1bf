package drill

import (
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// A new cluster has the lost one's id, and has attached only orders. The drill checks the new orders,
// and the lost cluster's users.
func TestNewClusterWithTheSameID(t *testing.T) {
	const newID = "AAAAAAAAAAAAAAAAAAAAAw"
	s := newSource(t)
	broker := s.Replica("b", 2, 0)
	broker.Topic = newID
	broker.Private = true
	broker.Log("orders-0").Upload(0, 40).Snapshot = catalogtest.EmptySnapshot()
	broker.PutManifests()
	orders := s.state.Topics[0]
	orders.ID = newID
	state := &clusterstate.State{Cluster: catalogtest.Cluster, Directory: "b", Captured: time.Now(), Topics: []clusterstate.Topic{orders}}
	if err := clusterstate.Write(t.Context(), bucket.Plain(s.Bucket), catalogtest.Prefix, "b", state); err != nil {
		t.Fatal(err)
	}

	r := s.run(Options{})
	if got := verdict(r); got != "true orders:attachable users:attachable" || r.Clusters[0].Topics[0].ID != newID {
		t.Errorf("%s: %+v", got, r)
	}
	if got := verdict(s.run(Options{Topics: []string{"orders"}})); got != "true orders:attachable" {
		t.Errorf("by name: %s", got)
	}
}
