package topicreport_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/catalog/topicreport"
	"github.com/tierfs/tierfs/internal/human"
)

// The topic has the offsets from n to n+10 at minute n. The store has those from 20 on, of which
// Kafka has removed the first 20.
func TestHistory(t *testing.T) {
	const id = catalogtest.TopicID
	began := time.Now().UTC().Truncate(time.Hour).Add(-2 * time.Hour)
	minute := func(n int64) time.Time { return began.Add(time.Duration(n) * time.Minute) }
	b := catalogtest.New(t)
	replica := b.Replica("a", 1, 0)
	log := replica.Log("orders-0").Upload(20, 30, 40, 80)
	log.Start = 20
	replica.PutManifests()
	keepRemoved(t, b, log, 40)
	replica.PutManifests()
	change := func(n int64) clusterstate.Change {
		return clusterstate.Change{Topic: "orders", TopicID: id, Before: minute(n), Seen: minute(n + 1), Lost: 9}
	}
	for n := range int64(64) {
		state := &clusterstate.State{Cluster: catalogtest.Cluster, OffsetsTopic: "o", Topics: []clusterstate.Topic{{Name: "orders", ID: id}}}
		p := &clusterstate.Point{State: state, Ended: minute(n), Logs: map[string][]clusterstate.Log{id: {{Start: n, End: n + 10}}}}
		p.Changes = []clusterstate.Change{change(10), change(30)}
		if n == 30 {
			p.Logs[id][0].End = clusterstate.UnknownEnd
		}
		// Another cluster has taken over the id.
		later := &clusterstate.Point{State: &clusterstate.State{Cluster: catalogtest.Cluster, OffsetsTopic: "new"}, Ended: minute(n + 100)}
		for _, one := range []*clusterstate.Point{p, later} {
			if err := clusterstate.WritePoint(t.Context(), bucket.Plain(b.Store), catalogtest.Prefix, "a", one); err != nil {
				t.Fatal(err)
			}
		}
	}
	check := func(problems int64) {
		t.Helper()
		_, r := list(t, b.Store, topicreport.Options{History: true, Advice: human.Advice{Store: "s3://b/p"}})
		h := r.Topics[0].History
		if !h.Earliest.Equal(minute(20)) || h.RemovedOffsets != 20 || len(h.Changes) != 2 || r.Problems() != problems {
			t.Fatalf("history %+v in %+v", h, r)
		}
		at := "--from s3://b/p --bootstrap-server HOST:PORT --cluster C --topic orders --at " + minute(29).Format("2006-01-02T15:04:05")
		if h.Changes[0].Command != "" || !strings.Contains(h.Changes[1].Command, at) {
			t.Errorf("changes %+v", h.Changes)
		}
	}
	check(0)
	if n := b.Count("get"); n > 40 {
		t.Errorf("%d GETs for 128 points", n)
	}
	points, _, err := clusterstate.ListPoints(t.Context(), b.Store, catalogtest.Prefix, catalogtest.Cluster)
	if err != nil {
		t.Fatal(err)
	}
	b.Object(points[32].Key, []byte("damaged"), nil)
	b.Object(points[63].Key, []byte("damaged"), nil)
	check(2)
}

// keepRemoved moves the start of the log of volume a, and keeps the earlier segments as history.
func keepRemoved(t *testing.T, b *catalogtest.Bucket, log *catalogtest.Log, start uint64) {
	t.Helper()
	stored, _ := b.Bytes(bucket.ManifestKey(catalogtest.Prefix, "a", log.Markers[0].Incarnation))
	m, err := bucket.DecodeManifest[bucket.Manifest](stored)
	if err != nil {
		t.Fatal(err)
	}
	m.Records = m.Records[:len(m.Records)-1]
	now := time.Now()
	encoded, err := bucket.EncodeManifest(bucket.FinalManifest{
		Cluster: catalogtest.Cluster, Removed: now, Until: now.Add(time.Hour), LogStart: start, Manifest: m,
		History: &bucket.History{Began: now, Times: slices.Repeat([]time.Time{now}, len(m.Records))},
	})
	if err != nil {
		t.Fatal(err)
	}
	id := bucket.NewHistoryID(bucket.HashPartition(catalogtest.TopicID, m.Path))
	b.Object(bucket.HistoryPrefix(catalogtest.Prefix, "a")+id.String(), encoded, nil)
	log.Start = start
}

// The current log ends before the point does, so only the writer knows whether the undo works.
func TestHistoryOfTruncatedLog(t *testing.T) {
	const id = catalogtest.TopicID
	for _, missing := range []bool{false, true} {
		b := catalogtest.New(t)
		replica := b.Replica("a", 1, 0)
		replica.Log("orders-0").Upload(0, 10)
		replica.PutManifests()

		now := time.Now()
		state := &clusterstate.State{Cluster: catalogtest.Cluster, Topics: []clusterstate.Topic{{Name: "orders", ID: id}}}
		p := &clusterstate.Point{State: state, Ended: now, Logs: map[string][]clusterstate.Log{id: {{End: 10}}}}
		p.Changes = []clusterstate.Change{{
			Topic: "orders", TopicID: id, Before: now.Add(-time.Minute), Until: now.Add(time.Hour), Lost: 90, Truncated: true, Missing: missing,
		}}
		if err := clusterstate.WritePoint(t.Context(), bucket.Plain(b.Store), catalogtest.Prefix, "a", p); err != nil {
			t.Fatal(err)
		}

		_, r := list(t, b.Store, topicreport.Options{History: true})
		if all := r.Topics[0].History.Changes; len(all) != 1 || (all[0].Command == "") != missing {
			t.Errorf("missing is %v, and the changes are %+v", missing, all)
		}
	}
}
