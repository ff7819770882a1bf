package catalog_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/marker"
)

// openTopics opens a catalog, and returns its topics in the form "t[0 1] u[0]".
func openTopics(t *testing.T, o catalog.Options) (*catalog.Catalog, string) {
	t.Helper()
	c, err := catalog.Open(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	topics, findings, err := c.Topics(t.Context())
	if err != nil || len(findings) > 0 {
		t.Fatal(err, findings)
	}
	var list []string
	for _, topic := range topics {
		list = append(list, fmt.Sprint(topic.Name, topic.Partitions))
	}
	return c, strings.Join(list, " ")
}

// Versions up to 0.7.0 write random ids, and share a bucket with later ones.
func TestScopeHasFinalManifestsWithBothKindsOfID(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	r.FinalManifest("a-b-0", marker.NewIncarnation(), false)
	for _, name := range []string{"a-b-1", "a-b-2", "orders-0", "orders-1"} {
		r.FinalManifest(name, bucket.NewFinalManifestID(name), false)
	}

	const ofVolume = 2 // the owner object and the heartbeat
	for name, tc := range map[string]struct {
		scope   catalog.Scope
		want    string
		gets    int
		omitted []string
	}{
		"all":        {catalog.Scope{}, "a-b[0 1 2] orders[0 1]", 5, nil},
		"topic":      {catalog.OfTopics([]string{"a-b"}), "a-b[0 1 2]", 3, nil},
		"partitions": {catalog.OfPartitions("a-b-0", "a-b-2"), "a-b[0 2]", 2, nil},
		"pattern":    {catalog.OfTopics([]string{"a-b", "order?"}), "a-b[0 1 2] orders[0 1]", 5, nil},
		"misspelled": {catalog.OfTopics([]string{"order"}), "", 3, []string{"a-b", "orders"}},
	} {
		o := scopedTo(bucket.Plain(b))
		o.Scope = tc.scope
		before := b.Count("get")
		c, got := openTopics(t, o)
		gets := b.Count("get") - before - ofVolume
		if omitted := c.OmittedTopics(""); got != tc.want || gets != tc.gets || !slices.Equal(omitted, tc.omitted) {
			t.Errorf("%s: %d GETs have found %q, and omitted %q", name, gets, got, omitted)
		}
	}
}

func TestRemovalCacheFollowsTheStore(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	o := scopedTo(bucket.Plain(b), "t-0")
	o.Removals = &catalog.RemovalCache{}
	want := func(topics string, gets int) {
		t.Helper()
		before := b.Count("get")
		if _, got := openTopics(t, o); got != topics || b.Count("get")-before != gets {
			t.Errorf("%d GETs have found %q", b.Count("get")-before, got)
		}
	}

	id := bucket.NewFinalManifestID("t-0")
	key := r.FinalManifest("t-0", id, false)
	want("t[0]", 3)
	want("t[0]", 2)
	want("t[0]", 2)

	b.Touch(key, time.Now().Add(-time.Minute))
	want("t[0]", 3)
	r.FinalManifest("t-0", id, true)
	want("", 3)
}
