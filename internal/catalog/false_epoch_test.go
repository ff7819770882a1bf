package catalog

import (
	"slices"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// A broker has set a directory aside as a stray, and has created the partition again. The stray's last
// epoch is a conflict only if it hides the new directory's records.
func TestFalseEpochOfStray(t *testing.T) {
	damaged := []epoch{{0, 0}, {8, 15}}
	for name, tc := range map[string]struct {
		stray, recreated []epoch
		point            clusterstate.Log
		want             bool
	}{
		"the stray's epoch is damaged":      {stray: damaged, recreated: []epoch{{1, 0}}, want: true},
		"a point has the new records":       {stray: damaged, recreated: []epoch{{1, 0}}, point: clusterstate.Log{End: 5, Epoch: 1}, want: true},
		"a point is before the new records": {stray: damaged, recreated: []epoch{{1, 0}}, point: clusterstate.Log{End: 10, Epoch: 0}},
		"the new directory has the lineage": {stray: []epoch{{0, 0}}, recreated: []epoch{{1, 0}}},
		"a follower is catching up":         {stray: []epoch{{0, 0}, {2, 15}}, recreated: []epoch{{0, 0}}},
	} {
		t.Run(name, func(t *testing.T) {
			b := catalogtest.New(t)
			v := b.Replica("v", 1, running)
			v.Log("t-0.0123456789abcdef0123456789abcdef-stray", tc.stray...).Upload(0, 10, 20)
			v.Log("t-0", tc.recreated...).Upload(0, 5)
			v.PutManifests()

			c, err := Open(t.Context(), Options{Store: bucket.Plain(b), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix})
			if err != nil {
				t.Fatal(err)
			}
			l, err := c.OpenLog(t.Context(), query{name: "t-0", topicID: catalogtest.TopicID, point: tc.point})
			if err != nil {
				t.Fatal(err)
			}

			got := slices.ContainsFunc(l.Findings(), func(f Finding) bool { return f.Kind == Conflict })
			if got != tc.want {
				t.Errorf("conflict is %t, want %t: %s", got, tc.want, summarize(l))
			}
		})
	}
}
