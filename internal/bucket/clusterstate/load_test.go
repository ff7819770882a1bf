package clusterstate

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// Load skips most states of a large cluster, but never one that would change its result.
func TestLoadSkipsOnlyRedundantStates(t *testing.T) {
	const volumes = 40
	for name, change := range map[string]func(s *State, oldest bool){
		"all alike": func(*State, bool) {},
		"a topic that only the oldest has": func(s *State, oldest bool) {
			if oldest {
				s.Topics = append(s.Topics, Topic{Name: "u", ID: "U"})
			}
		},
		"ACLs that only the oldest could read": func(s *State, oldest bool) {
			if oldest {
				s.ACLs = []ACL{{Principal: "User:a"}}
			} else {
				s.Failures = []Failure{{Part: PartACLs}}
			}
		},
		"later offsets of a deleted topic": func(s *State, oldest bool) {
			s.Topics[0].Deleted = at(2)
			s.Topics[0].Read = at(0)
			if oldest {
				s.Topics[0].Read = at(1)
				s.Groups[0].Offsets[0].Offset++
			}
		},
		"an earlier cluster": func(s *State, oldest bool) {
			if oldest {
				s.Earlier = []*State{{Cluster: "C", OffsetsTopic: "old", Captured: at(0), Topics: []Topic{{ID: "E"}}}}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			store := sim.New(sim.Options{})
			var names []string
			var states []*State
			for i := range volumes {
				s := &State{
					Cluster: "C", OffsetsTopic: "O", Captured: at(10 + i),
					Topics: []Topic{{Name: "t", ID: "T", Effective: map[string]string{"a": "b"}}},
					Groups: []Group{{Name: "g", Offsets: []Offset{{TopicID: "T"}}}},
				}
				change(s, i == 0)
				names = append(names, fmt.Sprint("v", i))
				states = append(states, s.Incarnations()...)
				if err := Write(t.Context(), bucket.Plain(store), "p", names[i], s); err != nil {
					t.Fatal(err)
				}
			}
			got, err := Load(t.Context(), bucket.Plain(store), "p", names, "C")
			if want := mergeAll(states); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("got %+v, %v; want %+v", got, err, want)
			}
			if gets := store.Count("get"); gets > parallelReads+1 {
				t.Errorf("Load has read %d states", gets)
			}
		})
	}
}
