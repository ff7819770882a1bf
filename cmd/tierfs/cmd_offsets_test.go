package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// At the point of day n, the log ends at offset 4n, and the group is at offset n.
func TestOffsetsAndCatAtPoints(t *testing.T) {
	const id = catalogtest.TopicID
	b := catalogtest.New(t)
	r := b.Replica("a", 1, time.Hour)
	l := r.Log("orders-0").Upload(0, 5, 10)
	r.PutManifests()
	state := &clusterstate.State{
		Cluster: catalogtest.Cluster, Topics: []clusterstate.Topic{{Name: "orders", ID: id, Partitions: 1}},
		Groups: []clusterstate.Group{{Name: "a,b", Offsets: []clusterstate.Offset{{TopicID: id, Offset: 9}}}},
	}
	must(t, clusterstate.Write(t.Context(), bucket.Plain(b.Store), catalogtest.Prefix, "a", state))
	noPoints := directoryStore(t, b)
	for day := int64(1); day <= 3; day++ {
		state.Captured = time.Date(2024, 3, int(day), 0, 0, 0, 0, time.UTC)
		state.Groups[0].Offsets[0].Offset = day
		if day == 3 {
			state.Failures = []clusterstate.Failure{{Part: clusterstate.PartGroups}}
		}
		p := &clusterstate.Point{State: state, Ended: state.Captured, Logs: map[string][]clusterstate.Log{id: {{Start: 1, End: 4 * day}}}}
		must(t, clusterstate.WritePoint(t.Context(), bucket.Plain(b.Store), catalogtest.Prefix, "a", p))
	}
	intact := directoryStore(t, b)
	must(t, b.Delete(t.Context(), l.Key(l.Markers[0], ".log")))
	damaged := directoryStore(t, b)
	state.Topics[0].ID = "new"
	must(t, clusterstate.Write(t.Context(), bucket.Plain(b.Store), catalogtest.Prefix, "a", state))
	recreated := directoryStore(t, b)
	for _, tc := range []struct {
		store         []string
		args          string
		status, lines int
		says          string
	}{
		{intact, "offsets --at 2024-03-02", 0, 3, "a,b    orders  0          2       6\n"},
		{intact, "offsets --at 2024-03-01T00:04Z --group a,b --topic ord* --csv", 0, 1, `"a,b",orders,0,1`},
		{intact, "offsets --at 2024-03-02 --json", 0, 14, `"lag": 6`},
		{intact, "offsets --csv", 1, 1, "group offsets could not be read"},
		{intact, "cat nothing", 1, 0, "`tierfs topics --from 'fs:/"},
		{intact, "offsets --group a,b --group c", 1, 0, `no offsets of --group "c"`},
		{intact, "offsets --topic orders --topic x", 1, 0, `no offsets of --topic "x"`},
		{intact, "offsets --at 2024-02-01", 1, 0, "before the oldest recovery point"},
		{intact, "offsets --group a.b", 1, 0, `did you mean "a,b"?`},
		{intact, "offsets --cluster x" + catalogtest.Cluster, 1, 0, `did you mean "` + catalogtest.Cluster},
		{intact, "offsets --at 2999-01-01", 2, 0, "in the future"},
		{intact, "offsets --csv --json", 2, 0, "use one of them"},
		{intact, "offsets --apply", 2, 0, "name it with --bootstrap-server"},
		{intact, "offsets --apply --csv", 2, 0, "omit --csv"},
		{intact, "offsets --bootstrap-server 127.0.0.1:1", 2, 0, "need --apply"},
		{intact, "offsets --at 2024-03-01T12:00Z --csv", 1, 1, "12h0m0s before --at"},
		{intact, "offsets --at 2024-03-04 --csv", 1, 1, "24h0m0s before --at"},
		{recreated, "offsets --at 2024-03-02 --csv", 1, 1, "orders was recreated since"},
		{noPoints, "offsets --csv", 0, 1, "orders,0,9"},
		{noPoints, "offsets --at 1h", 1, 0, "no recovery points"},

		{intact, "cat orders --at 2024-03-01", 0, 3, "2024-03-01T00:00:00Z"},
		{intact, "cat orders --at 2024-03-01 --include-removed", 0, 4, `"offset":0`},
		{intact, "cat orders --at latest", 1, 7, "orders-0 holds the recovery point back"},
		{intact, "cat orders --at 2024-03-03", 1, 7, "24h0m0s before --at 2024-03-03"},
		{intact, "cat order --at latest", 1, 0, `did you mean "orders"?`},
		{intact, "cat orders --at 1h --until 2h", 2, 0, "use one of them"},
		{intact, "cat 1/1 --at 1h", 2, 0, "neither to Iggy"},
		{intact, "cat orders --at=", 2, 0, "is not a time"},
		{damaged, "cat orders --at 2024-03-02", 1, 3, "offsets 1 to 4 are missing"},
		{damaged, "cat orders --at 2024-03-01", 1, 0, "are missing"},
		{noPoints, "cat orders --at 1h", 1, 0, "--at needs recovery points"},
	} {
		var stdout, stderr strings.Builder
		p := program{stdout: &stdout, stderr: &stderr}
		err := p.run(t.Context(), append(strings.Fields(tc.args), tc.store...))
		out := fmt.Sprint(&stdout, &stderr, err)
		if exitStatus(err) != tc.status || strings.Count(stdout.String(), "\n") != tc.lines || !strings.Contains(out, tc.says) {
			t.Errorf("%s: exit status %d, want %d, %d lines and %q in:\n%s", tc.args, exitStatus(err), tc.status, tc.lines, tc.says, out)
		}
	}
}

// The group had offsets in orders-0, in gone-0 and in both partitions of shrunk. It has since been reset.
func TestOffsetsUndoCoversTodaysPartitions(t *testing.T) {
	b := catalogtest.New(t)
	b.Replica("a", 1, time.Hour).PutManifests()
	then := time.Date(2024, 3, 1, 0, 0, 0, 0, time.UTC)
	topic := func(name string, partitions int32) clusterstate.Topic {
		return clusterstate.Topic{Name: name, ID: name, Partitions: partitions}
	}
	point := &clusterstate.Point{Ended: then, Logs: map[string][]clusterstate.Log{"orders": {{End: 9}, {Start: 4, End: 9}}}}
	point.State = &clusterstate.State{
		Cluster: catalogtest.Cluster, Captured: then,
		Topics: []clusterstate.Topic{topic("gone", 1), topic("orders", 2), topic("other", 1), topic("shrunk", 2)},
		Groups: []clusterstate.Group{
			{Name: "g", Offsets: []clusterstate.Offset{{TopicID: "gone", Offset: 3}, {TopicID: "orders", Offset: 7}}},
			{Name: "h", Offsets: []clusterstate.Offset{{TopicID: "shrunk", Offset: 1}, {TopicID: "shrunk", Partition: 1, Offset: 2}}},
		},
	}
	must(t, clusterstate.WritePoint(t.Context(), bucket.Plain(b.Store), catalogtest.Prefix, "a", point))

	now := &clusterstate.State{
		Cluster: catalogtest.Cluster, Captured: then.Add(time.Hour),
		Topics: []clusterstate.Topic{
			{Name: "gone", ID: "gone", Partitions: 1, Deleted: then.Add(time.Minute)},
			topic("later", 1), topic("orders", 3), topic("other", 1), {Name: "shrunk", ID: "new", Partitions: 1},
		},
		Groups: []clusterstate.Group{
			{Name: "g", Offsets: []clusterstate.Offset{{TopicID: "gone", Offset: 9}, {TopicID: "later", Offset: 100}}},
			{Name: "i", Offsets: []clusterstate.Offset{{TopicID: "other", Offset: 100}}},
		},
	}
	must(t, clusterstate.Write(t.Context(), bucket.Plain(b.Store), catalogtest.Prefix, "a", now))
	store := directoryStore(t, b)

	for _, tc := range []struct {
		args   string
		status int
		csv    string
		says   []string
	}{
		{"--group g --csv", 0, "g,later,0,0 g,orders,0,7 g,orders,1,4 g,orders,2,0", []string{
			`left out: group "g" in gone-0,`, `filled in: group "g" had no offset in later-0, orders-1, orders-2,`,
		}},
		{"--group g --topic orders --csv", 0, "g,orders,0,7 g,orders,1,4 g,orders,2,0", []string{"no offset in orders-1, orders-2,"}},
		{"--group g --topic gone --csv", 1, "", []string{"gone-0", "nothing to reset"}},
		{"--group h --csv", 1, "h,shrunk,0,1", []string{"shrunk was recreated", `left out: group "h" in shrunk-1,`}},
		{"--csv --topic o*", 0, "g,orders,0,7 g,orders,1,4 g,orders,2,0", nil},
		{"--group g --json", 0, "", []string{`"offset": 3`, `"left_out"`, `"filled_in"`}},
	} {
		var stdout, stderr strings.Builder
		p := program{stdout: &stdout, stderr: &stderr}
		err := p.run(t.Context(), slices.Concat([]string{"offsets"}, strings.Fields(tc.args), store))
		out := fmt.Sprint(&stdout, &stderr, err)
		wrongCSV := strings.Contains(tc.args, "--csv") && strings.Join(strings.Fields(stdout.String()), " ") != tc.csv
		lacks := func(text string) bool { return !strings.Contains(out, text) }
		if exitStatus(err) != tc.status || wrongCSV || slices.ContainsFunc(tc.says, lacks) {
			t.Errorf("%s: exit status %d, want %d, %q and %q in:\n%s", tc.args, exitStatus(err), tc.status, tc.csv, tc.says, out)
		}
	}

	now.Captured = now.Captured.Add(time.Hour)
	now.Failures = []clusterstate.Failure{{Part: clusterstate.PartTopics}}
	must(t, clusterstate.Write(t.Context(), bucket.Plain(b.Store), catalogtest.Prefix, "a", now))

	var out strings.Builder
	p := program{stdout: &out, stderr: &out}
	err := p.run(t.Context(), append([]string{"offsets", "--group", "g", "--csv"}, directoryStore(t, b)...))
	if exitStatus(err) != 1 || !strings.Contains(out.String(), "today's partitions may differ") {
		t.Errorf("after a failed listing of the topics: %v\n%s", err, &out)
	}
}
