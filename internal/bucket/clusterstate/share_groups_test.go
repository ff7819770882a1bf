package clusterstate

import (
	"reflect"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// Followers of version 0.9.0 store copies of the writer's state that lack its share groups.
func TestLoadShareGroups(t *testing.T) {
	captured := time.Now().Add(-time.Hour).UTC()
	workers := Group{Name: "workers", Configs: map[string]string{"k": "v"}, Offsets: []Offset{{TopicID: "t", Offset: 300}}}
	for _, test := range []struct {
		name   string
		others State
		kept   bool
	}{
		{"copies by 0.9.0", State{}, true},
		{"the group is deleted", State{ShareGroupsRead: true}, false},
		{"the groups cannot be listed", State{ShareGroupsRead: true, Failures: []Failure{{Part: PartGroups}}}, true},
		{"the group cannot be read", State{ShareGroupsRead: true, Failures: []Failure{{Part: PartShareGroups}}}, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			store := sim.New(sim.Options{})
			writer := State{ShareGroups: []Group{workers}, ShareGroupsRead: true}
			volumes := []string{"a", "b", "c", "d", "e", "f", "g", "h", "writer"} // more than one batch of reads
			for _, volume := range volumes {
				s := test.others
				if volume == "writer" {
					s = writer
				}
				s.Cluster, s.Captured, s.Topics = "c", captured, []Topic{{Name: "jobs", ID: "t"}}
				if err := Write(t.Context(), bucket.Plain(store), "", volume, &s); err != nil {
					t.Fatal(err)
				}
			}

			s, err := Load(t.Context(), bucket.Plain(store), "", volumes, "c")
			if err != nil {
				t.Fatal(err)
			}
			var want []Group
			if test.kept {
				want = []Group{{Name: workers.Name, Configs: workers.Configs, Offsets: workers.Offsets, Read: captured}}
			}
			if !reflect.DeepEqual(s.ShareGroups, want) || s.Groups != nil {
				t.Errorf("share groups %+v, consumer groups %+v", s.ShareGroups, s.Groups)
			}
		})
	}
}
