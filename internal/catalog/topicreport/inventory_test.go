package topicreport_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/bucket/tail/tailtest"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/catalog/topicreport"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// list returns one line for each topic, and the whole report. It fails the test if anything is
// written to the store.
func list(t *testing.T, s *sim.Store, o topicreport.Options) ([]string, *topicreport.Report) {
	t.Helper()
	s.SetHook(func(_ context.Context, op, key string) error {
		if op == "put" || op == "delete" {
			t.Errorf("%s %s", op, key)
		}
		return nil
	})
	defer s.SetHook(nil)
	o.Options = catalog.Options{Store: bucket.Plain(s), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix}
	r, err := topicreport.List(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	var lines []string
	for _, one := range r.Topics {
		lines = append(lines, fmt.Sprintf("%s %s%s: %d of %d, %d offsets", one.Cluster, one.Name, one.Clone, len(one.Partitions), one.PartitionCount, one.Offsets))
	}
	return lines, r
}

func want(t *testing.T, got []string, r *topicreport.Report, problems int64, lines ...string) {
	t.Helper()
	if !slices.Equal(got, lines) || r.Problems() != problems {
		t.Errorf("got %q with %d problems, want %q with %d: %+v", got, r.Problems(), lines, problems, r)
	}
}

func TestList(t *testing.T) {
	const c = catalogtest.Cluster
	b := catalogtest.New(t)
	dead := b.Replica("a", 1, 24*time.Hour)
	dead.Log("orders-0").Upload(0, 5, 10)
	last := dead.Log("orders-1").Upload(0, 7)
	dead.PutManifests()
	got, r := list(t, b.Store, topicreport.Options{})
	want(t, got, r, 0, c+" orders: 2 of 2, 17 offsets")

	// One topic has only a tail, and another one is in the index of a lost cluster with this volume's name.
	batch := func(offset uint64) [][]byte {
		return [][]byte{segmenttest.KafkaBatch(offset, segmenttest.Time(offset), [][]byte{{1}, {2}})}
	}
	index := tail.Index{Volume: dead.Owner.Volume, Cluster: c, Node: "1", Written: time.Now()}
	tailtest.Write(t, bucket.Plain(b.Store), catalogtest.Prefix+"/a", index, tailtest.Partition{Partition: tail.Partition{Name: "young-0", TopicID: "y"}, Data: batch(0)})
	index.Volume, index.Cluster = "earlier", "0lost"
	tailtest.Write(t, bucket.Plain(b.Store), catalogtest.Prefix+"/a", index, tailtest.Partition{Partition: tail.Partition{Name: "orders-0", TopicID: "o", Start: 4}, Data: batch(4)})
	got, r = list(t, b.Store, topicreport.Options{})
	want(t, got, r, 0, "0lost orders: 1 of 1, 2 offsets", c+" orders: 2 of 2, 17 offsets", c+" young: 1 of 1, 2 offsets")
	if young := r.Topics[2]; !young.Oldest.Equal(segmenttest.Time(0)) || young.Newest.Before(young.Oldest) || young.Bytes == 0 {
		t.Errorf("the topic with only a tail has %+v", young.Extent)
	}

	state := &clusterstate.State{Cluster: c, Captured: time.Now(), Topics: []clusterstate.Topic{
		{Name: "local", ID: "l", Partitions: 2}, {Name: "orders", ID: catalogtest.TopicID, Partitions: 3},
	}}
	if err := clusterstate.Write(t.Context(), bucket.Plain(b.Store), catalogtest.Prefix, "a", state); err != nil {
		t.Fatal(err)
	}
	got, r = list(t, b.Store, topicreport.Options{Cluster: c})
	want(t, got, r, 1, c+" local: 0 of 2, 0 offsets", c+" orders: 2 of 3, 17 offsets", c+" young: 1 of 1, 2 offsets")

	// A lost segment and a damaged cluster state are problems too, but only those of listed topics count.
	if err := b.Store.Delete(t.Context(), last.Key(last.Markers[0], bucket.LogSuffix)); err != nil {
		t.Fatal(err)
	}
	b.Object(bucket.ClusterStateKey(catalogtest.Prefix, "a"), []byte("damaged"), nil)
	got, r = list(t, b.Store, topicreport.Options{Cluster: c, Topics: []string{"orders"}})
	want(t, got, r, 2, c+" orders: 2 of 2, 10 offsets")
	got, r = list(t, b.Store, topicreport.Options{Topics: []string{"young"}})
	want(t, got, r, 1, c+" young: 1 of 1, 2 offsets")
}

func TestCloneIsListedApart(t *testing.T) {
	b := catalogtest.New(t)
	original, clone := b.Replica("a", 1, 0), b.Replica("clone", 1, 0)
	original.Private, clone.Private, clone.Owner.CloneOf = true, true, original.Owner.Volume
	clone.Claim(0)
	original.Log("t-0").Upload(0, 5)
	clone.Log("t-0").Upload(0, 5, 9)
	original.PutManifests()
	clone.PutManifests()
	got, r := list(t, b.Store, topicreport.Options{})
	want(t, got, r, 0, catalogtest.Cluster+" t: 1 of 1, 5 offsets", catalogtest.Cluster+" tclone: 1 of 1, 9 offsets")
}

func TestEmptyStore(t *testing.T) {
	if _, err := topicreport.List(t.Context(), topicreport.Options{Options: catalog.Options{Store: bucket.Plain(sim.New(sim.Options{}))}}); !errors.Is(err, catalog.ErrNoVolumes) {
		t.Errorf("got %v", err)
	}
}
