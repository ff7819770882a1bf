package topicreport_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/catalog/topicreport"
)

// The topic has 100 records, which are a day old. It loses the first ones between minutes 20 and 21,
// while a group is at offset 1.
func TestRemovalsAndAdvice(t *testing.T) {
	const id = catalogtest.TopicID
	const beforeCheckpoint = "DeleteRecords that only the points know of"
	began := time.Now().UTC().Truncate(time.Hour).Add(-2 * time.Hour)
	minute := func(n int) time.Time { return began.Add(time.Duration(n) * time.Minute) }
	change := func(n int, lost int64, cause clusterstate.Setting) clusterstate.Change {
		return clusterstate.Change{
			Topic: "orders", TopicID: id, Before: minute(n), Seen: minute(n + 1), Until: minute(1000),
			Had: 100, Lost: lost, Cause: cause, Compacts: cause.New == "compact",
		}
	}
	var none clusterstate.Setting
	typo := clusterstate.Setting{Name: "retention.ms", Old: "-1", New: "1"}
	compact := clusterstate.Setting{Name: "cleanup.policy", Old: "delete", New: "compact"}
	back := clusterstate.Setting{Name: "cleanup.policy", Old: "compact", New: "delete"}
	for name, c := range map[string]struct {
		start     uint64
		ms, bytes string
		recorded  []clusterstate.Change
		want      string // for each change: the minute, the lost offsets, and whether it has a command
	}{
		"DeleteRecords":          {43, "2592000000", "-1", nil, "20 43 true;"},
		beforeCheckpoint:         {43, "2592000000", "-1", nil, "20 43 true;"},
		"two records":            {2, "-1", "1000000", nil, "20 2 true;"},
		"retention by age":       {43, "86400000", "-1", nil, ""},
		"retention by size":      {43, "-1", "1000", nil, ""},
		"a recorded loss":        {80, "-1", "-1", []clusterstate.Change{change(20, 80, none)}, "20 80 true;"},
		"a corrected retention":  {43, "1", "-1", []clusterstate.Change{change(18, 0, typo), change(35, 0, none)}, "18 0 true;35 0 false;"},
		"a harmless retention":   {43, "1", "-1", []clusterstate.Change{change(30, 0, typo)}, "30 0 false;"},
		"a corrected compaction": {43, "1", "-1", []clusterstate.Change{change(5, 0, compact), change(9, 0, back)}, "5 0 true;9 0 false;"},
	} {
		b := catalogtest.New(t)
		replica := b.Replica("a", 1, 0)
		log := replica.Log("orders-0").Upload(0, c.start, 100)
		log.Markers[0].FirstTimestamp = minute(-1500).UnixMicro()
		log.Markers[0].MaxTimestamp = minute(-1440).UnixMicro()
		replica.PutManifests()
		if name != beforeCheckpoint {
			keepRemoved(t, b, log, c.start)
			replica.PutManifests()
		}
		settings := map[string]string{"cleanup.policy": "delete", "retention.ms": c.ms, "retention.bytes": c.bytes}
		state := &clusterstate.State{
			Cluster: catalogtest.Cluster, Topics: []clusterstate.Topic{{Name: "orders", ID: id, Effective: settings}},
			Groups: []clusterstate.Group{{Name: "a b", Offsets: []clusterstate.Offset{{TopicID: id, Offset: 1}}}},
		}
		p := &clusterstate.Point{State: state, Logs: map[string][]clusterstate.Log{id: {{End: 100}}}, Changes: c.recorded, Bootstrap: "k:9092"}
		for n := range 40 {
			p.Ended = minute(n)
			if n > 20 {
				p.Logs[id][0].Start = int64(c.start)
			}
			if err := clusterstate.WritePoint(t.Context(), bucket.Plain(b.Store), catalogtest.Prefix, "a", p); err != nil {
				t.Fatal(err)
			}
		}
		_, r := list(t, b.Store, topicreport.Options{History: true})
		h := r.Topics[0].History
		if !h.Latest.Equal(minute(39)) {
			t.Errorf("%s: the latest point is from %s", name, h.Latest)
		}
		var got strings.Builder
		for _, one := range h.Changes {
			fmt.Fprintf(&got, "%.0f %d %t;", one.Before.Sub(began).Minutes(), one.LostOffsets, one.Command != "")
		}
		movesBack := strings.Contains(fmt.Sprint(h.SkippedGroups), "orders,0,1 > \"$csv\" && kafka-consumer-groups.sh --bootstrap-server k:9092 --group 'a b' ")
		if got.String() != c.want || movesBack != strings.Contains(c.want, "true") {
			t.Errorf("%s: got %q and the groups %v; want %q", name, &got, h.SkippedGroups, c.want)
		}
	}
}
