package restore

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/marker"
)

// groupsWorld is a lost volume that has t-0 up to offset 20, and a point at that end with one group.
type groupsWorld struct {
	*catalogtest.Bucket
	lost    *catalogtest.Replica
	options Options
	dir     string
	points  []*clusterstate.Point
}

func (w *groupsWorld) addPoint(second int, end int64) *clusterstate.Point {
	at := time.Date(2026, 3, 1, 8, 0, second, 0, time.UTC)
	p := &clusterstate.Point{
		Ended: at, Bootstrap: "a:1", Logs: map[string][]clusterstate.Log{topicID: {{End: end}}},
		State: &clusterstate.State{
			Cluster: catalogtest.Cluster, Captured: at, Topics: []clusterstate.Topic{{Name: "t", ID: topicID, Partitions: 1}},
			Groups: []clusterstate.Group{{Name: "billing", Offsets: []clusterstate.Offset{{TopicID: topicID, Offset: end}}}},
		},
	}
	w.points = append(w.points, p)
	return p
}

// empty leaves a volume as an rm of all its files does.
func empty(r *catalogtest.Replica) {
	r.FinalManifest("other-0", marker.NewIncarnation(), false)
	r.PutManifests()
}

func TestUnrestored(t *testing.T) {
	const (
		first       = "--at 2026-03-01T08:00:00.001Z --apply"
		conditional = "If no other broker has an in-sync replica of __consumer_offsets"
	)
	for _, test := range []struct {
		name       string
		change     func(*groupsWorld)
		incomplete bool
		says       string // a leading ! negates
	}{
		{"only broker", func(*groupsWorld) {}, true, first},
		{"other broker was emptied", func(w *groupsWorld) { empty(w.Replica("b", 2, 0)) }, true, first},
		{"other broker has the offsets", func(w *groupsWorld) {
			other := w.Replica("b", 2, 0)
			other.Files[watermarkFile] = checkpointOf("__consumer_offsets 3 7")
			other.PutManifests()
		}, false, conditional},
		{"other broker has no manifest", func(w *groupsWorld) { w.Replica("b", 2, 0) }, false, conditional},
		{"other broker has no volume", func(w *groupsWorld) { w.points[0].Bootstrap = "a:1,b:1" }, false, conditional},
		{"older state has the offsets", func(w *groupsWorld) {
			dir := filepath.Join(w.dir, "__consumer_offsets-0")
			check(t, os.Mkdir(dir, 0o755), os.WriteFile(filepath.Join(dir, backing.SegmentName(0)), nil, 0o644))
			w.options.Older = true
		}, false, "the directory keeps its own __consumer_offsets"},
		{"newest point", func(w *groupsWorld) { w.addPoint(30, 20) }, true, "08:00:30.001Z"},
		{"no groups", func(w *groupsWorld) { w.points[0].State.Groups = nil }, false, "!group"},
		{"only share groups", func(w *groupsWorld) {
			state := w.points[0].State
			state.Groups, state.ShareGroups = nil, state.Groups
		}, true, first},
		{"rehearsal", func(w *groupsWorld) { w.options.As = "clone" }, false, "!group"},
		{"emptied without points", func(w *groupsWorld) {
			empty(w.lost)
			w.points = nil
		}, false, "cannot tell whether the cluster had consumer groups"},
		{"emptied with a topic outside the store", func(w *groupsWorld) {
			empty(w.lost)
			const id = "AAAAAAAAAAAAAAAAAAAAAg"
			p := w.points[0]
			p.State.Topics = append(p.State.Topics, clusterstate.Topic{Name: "views", ID: id, Partitions: 1})
			p.Logs[id] = []clusterstate.Log{{End: 3}}
		}, true, "empty unless another broker has a replica: views"},
		{"metadata is lost beside a mount without a broker", func(w *groupsWorld) { empty(w.Replica("b", 2, 0)) }, true, "`tierfs attach --from STORE --cluster C "},
	} {
		t.Run(test.name, func(t *testing.T) {
			w := &groupsWorld{}
			w.Bucket, w.lost, w.options, w.dir = group(t)
			w.options.DryRun = true
			w.lost.Log("t-0").Upload(0, 10, 20)
			w.lost.PutManifests()
			w.addPoint(0, 20)
			test.change(w)
			for _, p := range w.points {
				check(t, clusterstate.WritePoint(t.Context(), bucket.Plain(w), catalogtest.Prefix, "a", p))
			}

			result, err := Run(t.Context(), w.options)
			if errors.Is(err, ErrIncomplete) != test.incomplete || (err != nil) != test.incomplete {
				t.Errorf("the restore returns %v", err)
			}
			says, negated := strings.CutPrefix(test.says, "!")
			if notes := strings.Join(result.Notes, "\n"); strings.Contains(notes, says) == negated {
				t.Errorf("want %q in:\n%s", test.says, notes)
			}
		})
	}
}

// The error for a guessed name has the generated one.
func TestBackupWasBehind(t *testing.T) {
	offline := func(w *groupsWorld, last *clusterstate.Point) {
		for _, second := range []int{1000, 2000} {
			p := w.addPoint(second, clusterstate.UnknownEnd)
			p.LastKnown = map[string]clusterstate.DatedLog{topicID + "-0": {End: 25, Ended: last.Ended}}
		}
	}
	for _, test := range []struct {
		name       string
		change     func(*groupsWorld)
		incomplete bool
	}{
		{"by the announced loss", func(w *groupsWorld) { w.addPoint(60, 25) }, false},
		{"by more", func(w *groupsWorld) { w.addPoint(600, 25); w.addPoint(60, 25) }, true},
		{"by the announced loss, and the cluster has run on", func(w *groupsWorld) { offline(w, w.addPoint(600, 25)) }, false},
		{"by more, and the cluster has run on", func(w *groupsWorld) { w.addPoint(60, 25); offline(w, w.addPoint(600, 25)) }, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			w := &groupsWorld{}
			w.Bucket, w.lost, w.options, w.dir = group(t)
			w.options.DryRun = true
			w.lost.Log("t-0").Upload(0, 10, 20)
			w.lost.PutManifests()
			w.addPoint(0, 20)
			test.change(w)
			for _, p := range w.points {
				p.State.Groups = nil
				check(t, clusterstate.WritePoint(t.Context(), bucket.Plain(w), catalogtest.Prefix, "a", p))
			}

			_, err := Run(t.Context(), w.options)
			if errors.Is(err, ErrIncomplete) != test.incomplete || (err != nil) != test.incomplete {
				t.Errorf("the restore returns %v", err)
			}
		})
	}
}

func TestUnknownVolumeName(t *testing.T) {
	_, _, o, _ := group(t)
	o.Volume = "guessed"
	_, err := Run(t.Context(), o)
	if want := "only " + catalogtest.Volume + " (node 1, cluster C)"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("want %q in: %v", want, err)
	}
}
