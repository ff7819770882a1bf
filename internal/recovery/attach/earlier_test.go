package attach

import (
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// An old client commits three transactions. The newest point and the one before divide the last two.
func TestEarlierPointDecides(t *testing.T) {
	const partial = "incomplete: credit: a transaction that was being committed"
	decided := []string{"debit ends at 2", "credit ends at 2", "group worker events-0 at 0", "later recovery points cannot decide", "!incomplete"}
	for _, test := range []struct {
		name    string
		age     time.Duration // of the point that decides
		options Options
		want    []string
	}{
		{name: "within the announced loss", age: 4 * time.Minute, want: append(decided, "events ends at 3")},
		{name: "a loss is accepted", age: 4 * time.Minute, options: Options{AcceptLoss: true}, want: decided},
		{name: "--at latest", age: 4 * time.Minute, options: Options{Selection: Selection{AtText: "latest"}}, want: decided},
		{name: "beyond it", age: 6 * time.Minute, want: []string{"debit ends at 6", partial}},
		{name: "beyond it with --at", age: 6 * time.Minute, options: Options{AcceptLoss: true, Selection: Selection{AtText: "latest"}},
			want: []string{"debit ends at 6", "may be partial"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			b := newBank(t, "r0 c0 r0 c0 | r0 c0 | |", "r0 c0 r0 c0 | r0 | | c0")
			offsets := func(at int64) []clusterstate.Group {
				return []clusterstate.Group{{Name: "worker", Offsets: []clusterstate.Offset{{TopicID: otherID, Offset: at}}}}
			}
			putEarlier := func(age time.Duration, debit, credit clusterstate.Log) {
				at := time.Now().Add(-age)
				b.putPoints(&clusterstate.Point{
					State: &clusterstate.State{Cluster: catalogtest.Cluster, Captured: at, Topics: b.state.Topics, Groups: offsets(0)},
					Ended: at, HasMargins: true, Logs: map[string][]clusterstate.Log{ordersID: {debit}, usersID: {credit}, otherID: {{}}},
				})
			}
			b.state.Groups = offsets(1)
			putEarlier(time.Minute, clusterstate.Log{End: 4, Growth: 2}, clusterstate.Log{End: 3, Growth: 1})
			putEarlier(test.age, clusterstate.Log{End: 2}, clusterstate.Log{End: 2})

			test.options.Source = b.source(t)
			checkLines(t, describeEnds(Generate(t.Context(), Target{Kafka: newCluster(t, 1, 1)}, test.options)), test.want)
		})
	}
}
