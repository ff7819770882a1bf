//go:build system

package restore

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// outdatedWorld has a compacted log of 20 offsets, whose volume was lost three days ago.
type outdatedWorld struct {
	*catalogtest.Bucket
	t       *testing.T
	options Options
}

const threeDays = 72 * time.Hour

// addReplica adds a volume with the same uploads, whose log cleaner has reached an offset. silence is the
// age of its heartbeat, and age that of its manifests.
func (w *outdatedWorld) addReplica(name string, node int, cleaned string, silence, age time.Duration) {
	r := w.Replica(name, node, silence)
	r.Log("t-0").Upload(0, 10, 20).Compacted = true
	r.Files["cleaner-offset-checkpoint"] = checkpointOf("t 0 " + cleaned)
	r.PutManifests()

	for _, key := range matching(w.Store, "/"+name+"/.tierfs/manifest") {
		w.Touch(key, time.Now().Add(-age))
	}
}

// reportCleaned stores a recent volume manifest of a running replica, whose later segments are not uploaded.
func (w *outdatedWorld) reportCleaned(cleaned string) {
	w.addReplica("w", 2, cleaned, 0, threeDays)
	w.Touch(bucket.VolumeManifestKey(catalogtest.Prefix, "w"), time.Now())
}

func (w *outdatedWorld) state(deleteRetention string) *clusterstate.State {
	settings := map[string]string{"delete.retention.ms": deleteRetention}
	topic := clusterstate.Topic{Name: "t", ID: catalogtest.TopicID, Partitions: 1, Effective: settings}
	return &clusterstate.State{Cluster: catalogtest.Cluster, Captured: time.Now(), Topics: []clusterstate.Topic{topic}}
}

// addPoint adds a running replica that has written no manifest for days, and a recent recovery point.
func (w *outdatedWorld) addPoint(end int64) {
	w.addReplica("w", 2, "10", 0, threeDays)
	logs := map[string][]clusterstate.Log{catalogtest.TopicID: {{End: end}}}
	point := &clusterstate.Point{Ended: time.Now(), State: w.state("86400000"), Logs: logs}
	check(w.t, clusterstate.WritePoint(w.t.Context(), bucket.Plain(w), catalogtest.Prefix, "w", point))
}

func newOutdatedWorld(t *testing.T) *outdatedWorld {
	b, _, o, _ := group(t)
	w := &outdatedWorld{b, t, o}
	w.addReplica(catalogtest.Volume, 1, "10", threeDays, threeDays)
	return w
}

// The leader removes a tombstone after delete.retention.ms. A replica that ends before it keeps the key.
func TestOutdatedCompactedLog(t *testing.T) {
	for _, c := range []struct {
		name     string
		arrange  func(w *outdatedWorld)
		outdated bool
	}{
		{"a single broker", func(*outdatedWorld) {}, false},
		{"a lost cluster", func(w *outdatedWorld) { w.addReplica("w", 2, "30", threeDays, threeDays) }, false},
		{"a replica that was restored first", func(w *outdatedWorld) { w.reportCleaned("0") }, false},
		{"an idle topic", func(w *outdatedWorld) { w.reportCleaned("20") }, false},
		{"an idle cluster", func(w *outdatedWorld) { w.addPoint(20) }, false},
		{"a clone", func(w *outdatedWorld) { w.reportCleaned("50"); w.options.As = "clone" }, false},
		{"a long delete.retention.ms", func(w *outdatedWorld) {
			w.reportCleaned("50")
			check(w.t, clusterstate.Write(w.t.Context(), bucket.Plain(w), catalogtest.Prefix, "w", w.state("9223372036854775807")))
		}, false},

		{"uploads that lag", func(w *outdatedWorld) { w.reportCleaned("50") }, true},
		{"an outage that has just ended", func(w *outdatedWorld) { w.addPoint(50) }, true},
		{"alone beside a running replica", func(w *outdatedWorld) { w.reportCleaned("50"); w.options.Alone = true }, true},
		{"a replica that has stopped since", func(w *outdatedWorld) {
			w.addReplica("w", 2, "50", time.Hour, time.Hour)
			w.options.Alone = true
		}, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newOutdatedWorld(t)
			w.options.Explicit = true
			c.arrange(w)

			result, err := runAsPredicted(t, w.options)

			refused := err != nil && strings.Contains(err.Error(), "deleted keys could come back")
			if c.outdated && (!refused || result.Segments != 0) {
				t.Errorf("restored %d segments: %v", result.Segments, err)
			}
			if !c.outdated && (err != nil || result.Segments != 2) {
				t.Errorf("restored %d segments: %v", result.Segments, err)
			}
		})
	}
}

func TestOutdatedCompactedLogWithGaps(t *testing.T) {
	for gaps, want := range map[Gaps][]uint64{TruncateAtGaps: {0}, KeepGaps: {0, 10, 20}} {
		w := newOutdatedWorld(t)
		w.reportCleaned("50")
		w.options.Gaps = gaps

		result, err := runAsPredicted(t, w.options)
		if err != nil || len(findings(result, catalog.Gap)) != 1 {
			t.Fatalf("%+v, %v", result, err)
		}
		if got := starts(t, mounted(t, w.options.Root, w.Bucket), "t-0"); !slices.Equal(got, want) {
			t.Errorf("the segments begin at %v, want %v", got, want)
		}
	}
}
