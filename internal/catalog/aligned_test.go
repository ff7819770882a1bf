package catalog

import (
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/marker"
)

// A new replica gets the segments of the current replicas, including their uploads after the last
// manifest, although the segments of a former replica reach further.
func TestAlignedWithReplicas(t *testing.T) {
	req := new(Catalog).newRequest(query{name: "t-0", group: "g"}, layout.Kafka)
	m := &chainBuilder{sources: &sources{replicaSet: &replicaSet{request: req}}}
	segment := func(start, end uint64, named bool) *Segment {
		s := &Segment{named: named}
		s.Start, s.End = start, end
		s.Copies = []*Copy{{Marker: marker.Marker{Flags: marker.FlagShared}, Registration: &bucket.Registration{}, upload: &upload{root: bucket.SharedKey("", "g", "t-0")}}}
		return s
	}
	first, second, unnamed := segment(0, 9, true), segment(10, 19, true), segment(20, 29, false)
	all := []*Segment{segment(0, 4, false), first, segment(5, 14, false), second, segment(15, 24, false), unnamed, segment(25, 34, false)}
	if got := m.alignedWithReplicas(all); !slices.Equal(got, []*Segment{first, second, unnamed}) {
		for _, s := range got {
			t.Errorf("the offsets %d to %d are kept", s.Start, s.End)
		}
		t.Fatalf("%d segments are kept, want those from 0, 10 and 20", len(got))
	}
}

// A replica's upload that is newer than its manifest is used, although it overlaps a segment of
// another replica. The upload of a replica that has since moved away is not.
func TestAlignedWithUploadAfterManifest(t *testing.T) {
	for moved, want := range map[bool]string{false: "start 0: 0-9 10-19 20-29", true: "start 0: 0-9 [pending 10-]"} {
		b := catalogtest.New(t)
		v, w := b.Replica("v", 1, running), b.Replica("w", 2, running)
		w.Log("t-0").Upload(0, 10).Upload(15, 20, 30)
		w.PutManifests()
		l := v.Log("t-0").Upload(0, 10)
		v.PutManifests()
		l.Upload(10, 20)
		if moved {
			delete(v.Logs, "t-0")
			v.PutManifests()
		}
		c, err := Open(t.Context(), Options{Store: bucket.Plain(b.Store), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix})
		if err != nil {
			t.Fatal(err)
		}
		got, err := c.OpenLog(t.Context(), query{name: "t-0", group: catalogtest.Cluster})
		if err != nil {
			t.Fatal(err)
		}
		if summarize(got) != want {
			t.Errorf("moved is %t: got %s, want %s", moved, summarize(got), want)
		}
	}
}

// A new replica gets the leader's boundaries, although a follower's segments reach further.
func TestAlignedWithLeader(t *testing.T) {
	for lost, want := range map[bool]string{false: "start 0: 0-9 10-19 20-29", true: "start 0: 0-14 15-24 25-34"} {
		b := catalogtest.New(t)
		leader, follower := b.Replica("v", 1, running), b.Replica("w", 2, running)
		follower.Log("t-0").Upload(0, 15, 25, 35)
		follower.PutManifests()
		l := leader.Log("t-0").Upload(0, 10, 20)
		leader.PutManifests()
		l.Upload(20, 30)
		if lost {
			if err := b.Delete(t.Context(), l.Key(l.Markers[1], bucket.LogSuffix)); err != nil {
				t.Fatal(err)
			}
		}
		got := logForReplica(t, b, "t-0")
		if !strings.HasPrefix(summarize(got), want) || got.Seeding.FollowsLeader == lost {
			t.Errorf("lost is %t: got %s, %t; want %s", lost, summarize(got), got.Seeding.FollowsLeader, want)
		}
	}
}

// After the leader's last upload, a follower's segments count only if all replicas have agreed so far.
func TestFollowerAheadOfLeader(t *testing.T) {
	for want, bounds := range map[string][]uint64{
		"start 0: 0-9 10-19":       {0, 15, 20, 27},
		"start 0: 0-9 10-19 20-26": {0, 10, 20, 27},
	} {
		b := catalogtest.New(t)
		leader, follower := b.Replica("v", 1, running), b.Replica("w", 2, running)
		leader.Log("t-0").Upload(0, 10, 20)
		leader.PutManifests()
		follower.Log("t-0").Upload(bounds...)
		if got := summarize(logForReplica(t, b, "t-0")); got != want {
			t.Errorf("before the follower's manifest: got %s; want %s", got, want)
		}
		follower.PutManifests()
		if got := summarize(logForReplica(t, b, "t-0")); got != want {
			t.Errorf("got %s; want %s", got, want)
		}
	}
}

// logForReplica returns the log for a new follower of node 1.
func logForReplica(t *testing.T, b *catalogtest.Bucket, name string) *Reader {
	t.Helper()
	c, err := Open(t.Context(), Options{Store: bucket.Plain(b.Store), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix})
	if err != nil {
		t.Fatal(err)
	}
	l, err := c.OpenLog(t.Context(), query{name: name, group: catalogtest.Cluster, leader: "1"})
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// Just after an attach, no manifest has the producer snapshot at the attached end.
func TestSnapshotAfterAttach(t *testing.T) {
	const shift = kafka.Shift(7)
	open := []kafka.Transaction{{ProducerID: 3, ProducerEpoch: 2, CoordinatorEpoch: -1, FirstOffset: 15}}
	want := slices.Clone(open)
	want[0].ProducerID = shift.ProducerID(3)
	for _, local := range [][]uint64{nil, {30, 33}} {
		b := catalogtest.New(t)
		source := b.Replica("source", 2, running).Log("t-0").Upload(0, 10, 20)
		source.Store(20, 29, source.Batches(20, 30), map[string][]byte{bucket.SnapshotSuffix: kafka.SnapshotOf(open)})
		target := b.Replica("target", 1, running)
		target.Topic = "BBBBBBBBBBBBBBBBBBBBBQ"
		target.Log("u-0").Attach(source, shift).Upload(local...)
		target.PutManifests()
		l := logForReplica(t, b, "u-0")
		if err := l.EndAtSnapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
		got, err := kafka.OpenTransactions(l.Kafka().Files()["00000000000000000020.snapshot"])
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s has the open transactions %v, %v; want %v", summarize(l), got, err, want)
		}
	}
}
