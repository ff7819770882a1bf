package report

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/recovery/gc"
)

// The message of a wait says how long the deletion takes, and that an interruption does not undo it.
func TestGCWaiting(t *testing.T) {
	var out strings.Builder
	GCWaiting(&out, 1, time.Time{})
	for _, words := range []string{"1 shared segment.", "twice for 10 minutes", "does not undo"} {
		if !strings.Contains(out.String(), words) {
			t.Errorf("%q is not in %s", words, &out)
		}
	}
}

// Several topics can have had one name, so a plan shows their ids.
func TestGCShowsTopicIDs(t *testing.T) {
	var out strings.Builder
	GCPlan(&out, &gc.Plan{Lost: []catalog.Range{{Partition: "t-0", TopicID: "A", To: 9}, {Partition: "u-0", To: 4}}})
	if want := "  t-0: offsets 0 to 9 (topic id A)\n  u-0: offsets 0 to 4\n"; !strings.HasSuffix(out.String(), want) {
		t.Errorf("got %s", &out)
	}
}

func TestGCSeparatesWhatIsLost(t *testing.T) {
	plan := &gc.Plan{
		Lost:     []catalog.Range{{Partition: "a-0", To: 9, Removed: true}, {Partition: "a-0", From: 10, To: 19}, {Partition: "b-0", To: 5}, {Partition: "c-0", To: 5}},
		Attached: map[gc.Partition]uint64{{Name: "a-0"}: 20, {Name: "c-0"}: 5},
	}
	plan.Lost = append(plan.Lost, catalog.Range{Partition: "d-0", TopicID: "old"})
	plan.DeletedTopics = map[string]bool{"old": true}
	for cluster, want := range map[string]string{
		"":  `^the store has.*\n  a-0: offsets 10 to 19\n  b-0: .*\n  c-0: .*\n  d-0: .*, of a deleted topic\nhistory: .*\n  a: 1 partition\n$`,
		"C": `^attached: .*\n  a: 1 partition\nPARTLY.*\n  c: 1 partition\nNOT ATTACHED.*\n  b: 1 partition\nDELETED.*\n  d .*\nhistory: .*\n  a: 1 partition\n$`,
	} {
		var out strings.Builder
		plan.Cluster = cluster
		printLost(&out, plan)
		if !regexp.MustCompile(want).MatchString(out.String()) {
			t.Errorf("got\n%s", &out)
		}
	}
}
