package cat

import (
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// The transaction at offset 0 is open at the end of each range, and must not hide the later records.
func TestPast(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	l := r.Log("t-0")
	upload(l, 0, encode(0, 0, 1<<4, 9, []writtenRecord{{}}))
	l.Upload(1, 2, 3, 4, 5, 6, 10)
	r.PutManifests()
	past := func(r Range) *Past { return &Past{TopicID: catalogtest.TopicID, Ranges: []Range{r}} }
	expect(t, b, Options{Past: past(Range{End: 2})}, 1, 2, "")
	expect(t, b, Options{Past: past(Range{End: 8})}, 1, 8, "")
	expect(t, b, Options{Past: past(Range{End: 8}), Uncommitted: true}, 0, 8, "")
	expect(t, b, Options{Past: past(Range{End: 8}), Offset: new(uint64(7))}, 7, 8, "")
	expect(t, b, Options{Past: past(Range{Start: 3, End: 8, Losses: []string{"a gap"}})}, 3, 8, "a gap")
	expect(t, b, Options{Past: past(Range{})}, 0, 0, "")
}

func TestExistingTopicIsPreferred(t *testing.T) {
	const newID = "AAAAAAAAAAAAAAAAAAAAAg"
	b := catalogtest.New(t)
	replica(b, "a", 0, 10)
	r := b.Replica("b", 2, 0)
	r.Topic = newID
	r.Log("t-0").Upload(0, 3)
	r.PutManifests()
	must(0, clusterstate.Write(t.Context(), bucket.Plain(b), catalogtest.Prefix, "b", &clusterstate.State{
		Cluster: catalogtest.Cluster, Captured: time.Now(),
		Topics: []clusterstate.Topic{{Name: "t", ID: catalogtest.TopicID, Deleted: time.Now()}, {Name: "t", ID: newID}},
	}))
	if lines, report := cat(t, b, Options{}); len(lines) != 3 || !strings.Contains(report.Predecessors, "--topic-id t="+catalogtest.TopicID) {
		t.Errorf("got %d records, and %+v", len(lines), report)
	}
	expect(t, b, Options{TopicID: catalogtest.TopicID}, 0, 10, "")
	o := options(b, Options{})
	s, _, err := Select(t.Context(), must(catalog.Open(t.Context(), o.Options)), o)
	if _, _, err := must(s, err).Sibling(t.Context(), o); err == nil {
		t.Error("a recreated topic is used as the source of schemas")
	}
}

// The offsets of an emptied segment are a loss, unless the backup still has them.
func TestEmptiedSegment(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	l := r.Log("t-0").Upload(0, 10).Emptied(10, 20).Upload(20, 30)
	r.PutManifests()
	past := &Past{TopicID: catalogtest.TopicID, Ranges: []Range{{End: 30}}}
	expect(t, b, Options{}, 0, 10, "offsets 10 to 19 are missing: a segment was emptied")
	expect(t, b, Options{Past: past}, 0, 10, "offsets 10 to 19 are missing")
	expect(t, b, Options{Offset: new(uint64(20))}, 20, 30, "")

	l.Tail(10, 20)
	r.Backup()
	expect(t, b, Options{}, 0, 30, "")
	expect(t, b, Options{Past: past}, 0, 30, "")
	expect(t, b, Options{Offset: new(uint64(15))}, 15, 30, "")
}
