package attach

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// endLogs marks all logs as final, as a round does after a clean shutdown.
func (b *bank) endLogs() {
	for _, l := range b.brokers[0].Logs {
		l.Final = true
	}
}

func (b *bank) shutDown() {
	b.endLogs()
	b.brokers[0].Finish()
}

// reportStop stores the status of a mount whose broker has stopped at a time.
func (b *bank) reportStop(t *testing.T, at time.Time) {
	r := b.brokers[0]
	s := &summary.Summary{VolumeID: r.Owner.Volume, Epoch: r.Owner.Epoch, BrokerStopped: true, BrokerChanged: at}
	must(0, summary.Write(t.Context(), bucket.Plain(b.Bucket), catalogtest.Prefix, r.Name, s))
}

func TestOrderlyEnd(t *testing.T) {
	const later, open = "r0 c1 | | | r1 c2", "r0 c1 | | | r1"
	const refused, undecided = "error: the transactions in credit, debit cannot", "incomplete: credit: a transaction that is open at the end"
	whole := []string{"debit ends at 4", "credit ends at 4", "events ends at 3", "!incomplete"}
	cut := []string{"debit ends at 2", "credit ends at 2", "!incomplete"}
	deleteBoth := func(b *bank) {
		b.endLogs()
		b.point.State = &clusterstate.State{Cluster: catalogtest.Cluster, Captured: b.state.Captured, Topics: slices.Clone(b.state.Topics)}
		b.state.Captured = time.Now()
		b.state.Topics[0].Deleted = time.Now()
		b.state.Topics[1].Deleted = time.Now()
		b.reportStop(t, time.Now())
	}
	both := Selection{Topics: []string{"debit", "credit"}}
	for _, test := range []struct {
		name, debit, credit string
		change              func(*bank)
		selection           Selection
		want                []string
	}{
		{name: "all have ended", debit: later, credit: later, change: (*bank).shutDown, want: whole},
		{name: "no point", debit: later, credit: later, change: func(b *bank) { b.shutDown(); b.point = nil }, want: whole},
		{name: "the mount continues", debit: later, credit: later, change: func(b *bank) { b.endLogs(); b.reportStop(t, time.Now()) }, want: whole},
		{name: "deleted", debit: later, credit: later, change: deleteBoth, selection: both, want: []string{"debit ends at 4", "credit ends at 4", "!incomplete"}},

		{name: "one is open", debit: open, credit: open, change: (*bank).shutDown, want: []string{"credit ends at 3 with 0 commits and 1", "!incomplete"}},
		{name: "a marker is missing", debit: later, credit: open, change: (*bank).shutDown, want: []string{"credit ends at 3 with 1 commits and 0", "!incomplete"}},
		{name: "the same with an old client", debit: "| | | r0 c0", credit: "| | | r0", change: (*bank).shutDown, want: []string{"debit ends at 2", undecided}},
		{name: "the same without a point", debit: later, credit: open, change: func(b *bank) { b.shutDown(); b.point = nil }, want: []string{undecided}},
		{name: "the marker is in another attach", debit: later, credit: open, change: (*bank).shutDown, selection: Selection{Topics: []string{"credit"}},
			want: []string{undecided}},
		{name: "a progress topic", debit: later, credit: later, change: (*bank).shutDown, selection: Selection{ProgressTopics: []string{"credit"}}, want: whole},
		{name: "one is open at the deletion", debit: open, credit: open, change: deleteBoth, selection: both, want: []string{"incomplete: credit, debit: a transaction"}},

		{name: "the broker has started again", debit: later, credit: later, change: (*bank).endLogs, want: cut},
		{name: "it has also stopped again", debit: later, credit: later, change: func(b *bank) { b.endLogs(); b.reportStop(t, time.Now().Add(time.Hour)) }, want: cut},
		{name: "another topic has not ended", debit: later, credit: later, change: func(b *bank) { b.shutDown(); b.brokers[0].Logs["events-0"].Final = false },
			want: []string{refused}},
		{name: "a replica is unknown", debit: later, credit: later, change: func(b *bank) { b.shutDown(); b.state.Topics[0].Replicas = 2 }, want: []string{refused}},
		{name: "a point has later records", debit: later, credit: later, change: func(b *bank) { b.shutDown(); b.point.Logs[otherID][0].End = 9 }, want: []string{refused}},

		{name: "--at latest", debit: later, credit: later, change: (*bank).shutDown, selection: Selection{AtText: "latest"},
			want: []string{"debit ends at 2", "incomplete: the last records of credit, debit, events follow"}},
		{name: "--at after the deletion", debit: later, credit: later, change: deleteBoth, selection: Selection{Topics: both.Topics, AtText: "latest"},
			want: []string{"incomplete: the last records of credit, debit follow"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			b := newBank(t, test.debit, test.credit)
			test.change(b)
			o := Options{Source: b.source(t), Selection: test.selection}
			checkLines(t, describeEnds(Generate(t.Context(), Target{Kafka: newCluster(t, 2, 1)}, o)), test.want)
		})
	}
}

// The first run leaves credit out. The second must not cut it at the recovery point, because debit has all records.
func TestRepeatAfterOrderlyEnd(t *testing.T) {
	for _, isFinal := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			b, c := newBank(t, "| | | r0 c1", "| | | r0"), newCluster(t, 1, 1)
			time.Sleep(time.Second)
			b.endLogs()
			b.reportStop(t, time.Now())
			b.brokers[0].Logs["credit-0"].Final = isFinal
			o := Options{Source: b.source(t)}
			c.addTopic("credit", nil, []int32{11})
			if report := must(c.run(t.Context(), o)); len(report.Topics) != 2 {
				t.Fatalf("got %+v", report)
			}

			delete(c.topics, "credit")
			report, err := c.run(t.Context(), o)
			if isFinal != (err == nil && report.Complete) {
				t.Errorf("credit has ended: %t; got %+v, %v", isFinal, report, err)
			}
		})
	}
}
