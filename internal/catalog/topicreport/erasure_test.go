package topicreport_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/catalog/topicreport"
	"github.com/tierfs/tierfs/internal/objstore"
)

// erasureCase is a store with one replica of a topic, which has the offsets from 0 to 30 in three segments.
type erasureCase struct {
	*catalogtest.Bucket
	t       *testing.T
	replica *catalogtest.Replica
	log     *catalogtest.Log
	start   *uint64 // a log start offset that only the tail index has
}

func ago(d time.Duration) time.Time { return time.Now().Add(-d) }

// abandonFirst leaves the first upload, which is 30 hours old, without a manifest.
func (c erasureCase) abandonFirst() {
	c.Touch(c.log.Key(c.log.Markers[0], bucket.LogSuffix), ago(30*time.Hour))
	c.log.Markers, c.log.Start = c.log.Markers[1:], 10
}

// startMoved writes points in which the log start offset has moved 4 hours ago.
func (c erasureCase) startMoved(start int64) {
	const id = catalogtest.TopicID
	for hours := range time.Duration(8) {
		state := &clusterstate.State{Cluster: catalogtest.Cluster, Topics: []clusterstate.Topic{{Name: "orders", ID: id}}}
		p := &clusterstate.Point{State: state, Ended: ago(hours * time.Hour), Logs: map[string][]clusterstate.Log{id: {{End: 30}}}}
		if hours < 4 {
			p.Logs[id][0].Start = start
		}
		if err := clusterstate.WritePoint(c.t.Context(), bucket.Plain(c.Store), catalogtest.Prefix, "a", p); err != nil {
			c.t.Fatal(err)
		}
	}
}

func TestErasedBefore(t *testing.T) {
	const unknown, lag = -1, catalog.ReportingLag
	for name, tc := range map[string]struct {
		prepare   func(erasureCase)
		age       time.Duration
		kind, fix string
	}{
		"nothing":     {func(erasureCase) {}, lag, "unreported", ""},
		"the history": {func(c erasureCase) { c.log.Remove(10, 5*time.Hour) }, 5 * time.Hour, "history", ""},
		"residue": {func(c erasureCase) {
			c.replica.Erasure.Topics = map[string]time.Time{"orders": ago(time.Hour), "other": ago(9 * time.Hour)}
		}, time.Hour, "pack", ""},
		"an index of 0.9.0":      {func(c erasureCase) { c.replica.Erasure = nil }, unknown, "unknown", "tierfs check"},
		"an unnamed upload":      {erasureCase.abandonFirst, 30*time.Hour + lag, "deleting", ""},
		"with recovery points":   {func(c erasureCase) { c.abandonFirst(); c.startMoved(10) }, 4*time.Hour + lag, "deleting", ""},
		"DeleteRecords":          {func(c erasureCase) { *c.start = 5 }, unknown, "below_start", "#erasure"},
		"DeleteRecords, a point": {func(c erasureCase) { *c.start = 5; c.startMoved(5) }, 4*time.Hour + lag, "below_start", ""},
		"a volume that is not mounted": {func(c erasureCase) {
			other := c.Replica("b", 2, time.Hour)
			other.Log("orders-0").Upload(0, 10, 30).Remove(10, 48*time.Hour)
			other.PutManifests()
		}, 48 * time.Hour, "unmounted", "#erasure"},
		"an attached copy": {func(c erasureCase) {
			other := c.Replica("b", 2, 0)
			other.Topic = "copy"
			other.Log("orders-0").Attach(c.log, 1)
			other.PutManifests()
			c.abandonFirst()
		}, 30*time.Hour + lag, "copy", "#erasure"},
		"a pack that no index knows": {func(c erasureCase) {
			key := tail.Location{Dir: bucket.JoinKey(catalogtest.Prefix, "a"), ID: 7}.PackKey(1)
			c.Object(key, []byte("records"), nil)
			c.Touch(key, ago(time.Hour))
		}, unknown, "unknown", "tierfs check"},
	} {
		t.Run(name, func(t *testing.T) {
			c := erasureCase{Bucket: catalogtest.New(t), t: t, start: new(uint64)}
			c.replica = c.Replica("a", 1, 0)
			c.replica.Erasure = &tail.Erasure{}
			c.log = c.replica.Log("orders-0").Upload(0, 10, 20, 30)
			tc.prepare(c)
			c.replica.PutManifests()
			c.log.Start = max(c.log.Start, *c.start)
			c.replica.Backup()

			_, r := list(t, c.Store, topicreport.Options{History: true})
			i := slices.IndexFunc(r.Topics, func(t topicreport.Topic) bool { return t.ID == catalogtest.TopicID })
			e := r.Topics[i].History.Erasure
			isRight := e.Before.Sub(ago(tc.age)).Abs() < time.Minute || (tc.age == unknown && e.Before.IsZero())
			if h := e.Blockers[0]; !isRight || h.Kind != tc.kind || !strings.Contains(h.Fix, tc.fix) {
				t.Errorf("at %v, the erasure is %+v", time.Now().UTC(), e)
			}
		})
	}
}

// An operator would take a topic that is not listed for erased.
func TestTopicIsListedUntilItIsErased(t *testing.T) {
	b := catalogtest.New(t)
	replica := b.Replica("a", 1, 0)
	replica.Erasure = &tail.Erasure{Topics: map[string]time.Time{"deleted": ago(time.Hour)}}
	replica.PutManifests()
	replica.Backup()

	o := topicreport.Options{History: true, Topics: []string{"deleted", "erased"}}
	_, r := list(t, b.Store, o)
	if len(r.Topics) != 1 || r.Topics[0].Name != "deleted" || !r.Topics[0].Gone {
		t.Fatalf("the topics are %+v", r.Topics)
	}

	o.KeepsDeleted = func(context.Context) ([]objstore.Kept, error) {
		return []objstore.Kept{{What: objstore.NoncurrentVersions}}, nil
	}
	_, r = list(t, b.Store, o)
	if len(r.Topics) != 2 {
		t.Fatalf("with versioning, the topics are %+v", r.Topics)
	}
	if e := r.Topics[1].History.Erasure; !e.Before.IsZero() || len(e.Blockers) != 1 || e.Blockers[0].Kind != "bucket" {
		t.Errorf("the erasure is %+v", e)
	}
}

// Kafka may have removed the records of the tail since the last round that has succeeded.
func TestOldIndexHoldsErasureBack(t *testing.T) {
	b := catalogtest.New(t)
	replica := b.Replica("a", 1, 0)
	replica.Erasure = &tail.Erasure{}
	replica.Log("orders-0").Tail(0, 5)
	index, _ := replica.Backup()
	b.Touch(index, ago(3*time.Hour))
	replica.PutManifests()

	_, r := list(t, b.Store, topicreport.Options{History: true})
	if e := r.Topics[0].History.Erasure; e.Before.After(ago(3 * time.Hour)) {
		t.Errorf("the erasure is %+v", e)
	}
}
