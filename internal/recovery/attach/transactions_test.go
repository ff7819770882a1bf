package attach

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// bank is a lost cluster with the topics debit and credit, and the topic events, which has no transactions.
type bank struct {
	*lostCluster
	point *clusterstate.Point // nil saves none
}

// newBank takes the logs of debit and credit. Each word is a batch of one producer: "r" for a record or "c"
// for a commit marker, and the producer epoch. Three bars show the readings of the recovery point.
func newBank(t *testing.T, debit, credit string) *bank {
	b := &bank{lostCluster: &lostCluster{Bucket: catalogtest.New(t), state: &clusterstate.State{Cluster: catalogtest.Cluster, Captured: time.Now()}}}
	b.point = &clusterstate.Point{State: b.state, Ended: time.Now(), Logs: map[string][]clusterstate.Log{}, HasMargins: true}
	r := b.Replica("a", 0, 0)
	b.brokers = append(b.brokers, r)
	for _, topic := range [][3]string{{"debit", ordersID, debit}, {"credit", usersID, credit}, {"events", otherID, "p0 | | | p0 p0"}} {
		content, bars := parseLog(topic[2])
		r.Topic = topic[1]
		l := r.Log(topic[0] + "-0")
		if len(content) > 0 {
			l.Pieces = [][]byte{content}
		}
		settings := map[string]string{cleanupPolicy: "delete", retentionMs: "-1", retentionBytes: "-1"}
		b.state.Topics = append(b.state.Topics, clusterstate.Topic{Name: topic[0], ID: topic[1], Partitions: 1, Replicas: 1, Effective: settings})
		b.point.Logs[topic[1]] = []clusterstate.Log{{End: bars[2], Growth: bars[2] - bars[0], Margin: bars[2] - bars[1]}}
	}
	return b
}

func parseLog(text string) (content []byte, bars []int64) {
	var offset uint64
	for word := range strings.FieldsSeq(text) {
		if word == "|" {
			bars = append(bars, int64(offset))
			continue
		}

		epoch := int16(word[1] - '0')
		batch := segmenttest.KafkaBatch(offset, segmenttest.Time(offset), [][]byte{nil})
		switch word[0] {
		case 'c':
			batch = kafka.CommitBatch(kafka.Transaction{ProducerID: 7, ProducerEpoch: epoch}, offset, segmenttest.Time(offset).UnixMilli())
		case 'r':
			binary.BigEndian.PutUint16(batch[21:], transactionalBit)
			binary.BigEndian.PutUint64(batch[43:], 7)
			binary.BigEndian.PutUint16(batch[51:], uint16(epoch))
			segmenttest.KafkaSeal(batch)
		}
		content = append(content, batch...)
		offset++
	}
	return content, bars
}

func (b *bank) source(t *testing.T) Store {
	if b.point != nil {
		b.putPoints(b.point)
	}
	source := b.options(t).Source
	b.brokers[0].Backup()
	return source
}

func describeEnds(proposal *Proposal, err error) string {
	text := describe(proposal, err)
	if err != nil || len(proposal.Plan.Topics) == 0 {
		return text
	}
	for _, e := range must(attachplan.Parse(must(proposal.Plan.Marshal()))).Entries() {
		text += fmt.Sprintf("\n%s ends at %d with %d commits and %d aborts", e.Topic.Name, e.Partition.End, len(e.Partition.Commits), len(e.Partition.Aborts))
	}
	return text
}

func TestTransactionsAreWhole(t *testing.T) {
	const ahead, behind, refused = "r0 c1 | | | r1 c2", "r0 c1 | | |", "error: the transactions in debit cannot be attached whole: "
	const partial = "incomplete: credit: a transaction that was being committed"
	noPoint := func(b *bank) { b.point = nil }
	deleteDebit := func(b *bank) {
		b.point.State = &clusterstate.State{Cluster: catalogtest.Cluster, Captured: b.state.Captured, Topics: slices.Clone(b.state.Topics)}
		b.state.Captured = time.Now()
		b.state.Topics[0].Deleted = time.Now()
	}
	stopBroker := func(afterIndex time.Duration) func(*bank) {
		return func(b *bank) {
			r := b.brokers[0]
			r.Unmount()
			s := &summary.Summary{VolumeID: r.Owner.Volume, Epoch: r.Owner.Epoch, BrokerStopped: true, BrokerChanged: time.Now().Add(afterIndex)}
			must(0, summary.Write(t.Context(), bucket.Plain(b.Bucket), catalogtest.Prefix, r.Name, s))
		}
	}
	onlyDebit := Options{Selection: Selection{Topics: []string{"debit"}}}
	for _, test := range []struct {
		name, debit, credit string
		change              func(*bank)
		options             Options
		want                []string
	}{
		{name: "one broker is ahead", debit: ahead, credit: behind,
			want: []string{"debit-0 0-2 of 4", "credit ends at 2", "events ends at 3", "in debit end at the recovery point", "!incomplete"}},
		{name: "the flag", debit: ahead, credit: behind, options: Options{SplitTransactions: true}, want: []string{"debit ends at 4", "may be partial"}},
		{name: "none after the point", debit: behind + " p0", credit: behind, want: []string{"debit ends at 3", "!transactions"}},

		{name: "a marker is late", debit: "| r0 c1 | |", credit: "| r0 | | c1", want: []string{"credit ends at 1 with 1 commits and 0", "!incomplete"}},
		{name: "the same with --at", debit: "| r0 c1 | |", credit: "| r0 | |", options: Options{Selection: Selection{AtText: "latest"}},
			want: []string{"credit ends at 1 with 1 commits and 0", "events ends at 1", "!incomplete"}},
		{name: "a record may be late", debit: "| | r0 c1 |", credit: "| | |", want: []string{"debit ends at 1 with 0 commits and 1", "!incomplete"}},
		{name: "the next transaction", debit: "r0 | c1 | |", credit: "r0 | c1 r1 | |", want: []string{"credit ends at 3 with 0 commits and 1", "!incomplete"}},
		{name: "a progress topic", debit: "| r0 c1 | |", credit: "| r0 | p0 |", options: Options{Selection: Selection{ProgressTopics: []string{"credit"}}},
			want: []string{"credit ends at 1 with 1 commits and 0", "!incomplete"}},

		{name: "an old client", debit: "| r0 c0 | |", credit: "| r0 | |", want: []string{"credit ends at 1 with 0 commits and 1", partial}},
		{name: "an old client has continued", debit: "| r0 c0 r0 | |", credit: "| r0 c0 r0 | |", want: []string{"debit ends at 3", "!incomplete"}},
		{name: "a point of 0.9.0", debit: "| | |", credit: "| r0 | |", change: func(b *bank) { b.point.HasMargins = false }, want: []string{partial}},

		{name: "no point", debit: ahead, credit: "| | |", change: noPoint, want: []string{refused + "no recovery point", "--split-transactions"}},
		{name: "no point in a dry run", debit: ahead, credit: "| | |", change: noPoint, options: Options{dryRun: true}, want: []string{"incomplete: the transactions in debit"}},
		{name: "a loss is accepted", debit: ahead, credit: "| | |", change: noPoint, options: Options{AcceptLoss: true}, want: []string{refused}},
		{name: "an old point", debit: ahead, credit: behind, change: func(b *bank) { b.point.Ended = time.Now().Add(-time.Hour) },
			want: []string{refused + "the last complete recovery point is 1h0m", "--at "}},
		{name: "a topic that the point lacks", debit: ahead, credit: behind, change: func(b *bank) {
			b.point.State = &clusterstate.State{Cluster: catalogtest.Cluster, Captured: time.Now(), Topics: b.state.Topics[1:]}
		}, want: []string{refused + "the last complete recovery point does not have debit"}},
		{name: "a new topic", debit: ahead, credit: behind, change: func(b *bank) {
			b.point.State = &clusterstate.State{Cluster: catalogtest.Cluster, Captured: segmenttest.Time(0), Topics: b.state.Topics[1:]}
		}, want: []string{"debit-0 0-0 of 4", "!incomplete"}},
		{name: "an unmount after a crash", debit: ahead, credit: behind, change: func(b *bank) { b.brokers[0].Finish() }, want: []string{refused + "the source was unmounted"}},
		{name: "a deleted topic", debit: ahead, credit: ahead, change: deleteDebit, options: onlyDebit, want: []string{refused + "debit was deleted after"}},
		{name: "a quiet deleted topic", debit: behind, credit: ahead, change: deleteDebit, options: onlyDebit, want: []string{"debit ends at 2", "!incomplete"}},
		{name: "an unmount without the last round", debit: behind, credit: behind, change: func(b *bank) { b.brokers[0].Unmount() },
			want: []string{"left out events: events-0: the newest records may be missing"}},
		{name: "a round has followed the broker's stop", debit: behind, credit: behind, change: stopBroker(-time.Hour), want: []string{"events ends at 3"}},
		{name: "no round has", debit: behind, credit: behind, change: stopBroker(time.Minute), want: []string{"left out events"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			b := newBank(t, test.debit, test.credit)
			if test.change != nil {
				test.change(b)
			}
			test.options.Source = b.source(t)
			checkLines(t, describeEnds(Generate(t.Context(), Target{Kafka: newCluster(t, 1, 1)}, test.options)), test.want)
		})
	}
}

// The first run leaves one topic out, and the second must treat the same transaction in the same way.
func TestRepeatCutsAtTheSamePoint(t *testing.T) {
	for _, test := range []struct {
		name, debit, credit string
		end                 int64 // of credit, with its marker
		complete            bool
	}{
		{"the first run has kept it", "| r0 c1 | r1 c2 | r2 c3", "| r0 | | c1 r1 c2", 2, true},
		{"the first run has aborted it", "| r0 | | c1", "| r0 c1 | |", 2, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, c := newBank(t, test.debit, test.credit), newCluster(t, 1, 1)
				o := Options{Source: b.source(t)}
				c.addTopic("credit", nil, []int32{11})
				if report := must(c.run(t.Context(), o)); len(report.Topics) != 2 {
					t.Fatalf("got %+v", report)
				}

				delete(c.topics, "credit")
				report := must(c.run(t.Context(), o))
				if report.Complete != test.complete || c.load(Partition{"credit", 0}, 11).End != test.end {
					t.Errorf("got %+v", report)
				}
			})
		})
	}
}

// The store has nothing of credit at the first run, and later only what an earlier point has.
func TestRepeatRefusesAnEarlierPoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, c := newBank(t, "r0 c1 r1 c2 | | |", "r0 c1 | | |"), newCluster(t, 1, 1)
		earlier := *b.point
		earlier.Ended = time.Now().Add(-time.Minute)
		earlier.Logs = map[string][]clusterstate.Log{ordersID: {{End: 2}}, usersID: {{End: 2}}, otherID: {{}}}
		b.putPoints(&earlier)
		b.point.Logs[usersID][0].End = 4
		credit := b.brokers[0].Logs["credit-0"]
		delete(b.brokers[0].Logs, "credit-0")
		o := Options{Source: b.source(t)}
		if report := must(c.run(t.Context(), o)); len(report.Topics) != 2 {
			t.Fatalf("got %+v", report)
		}

		b.brokers[0].Logs["credit-0"] = credit
		b.source(t)
		if _, err := c.run(t.Context(), o); err == nil || !strings.Contains(err.Error(), "the remaining topics lack records") {
			t.Errorf("got %v", err)
		}
	})
}

// The log cleaner has processed a segment with a transaction that is open at the point, and that credit aborts.
func TestCleanerHasAppliedAnOpenTransaction(t *testing.T) {
	b := newBank(t, "| r0 p0 | | c1", "| r0 | | c1")
	debit := b.brokers[0].Logs["debit-0"]
	sealed, _ := parseLog("r0")
	debit.Pieces[0] = debit.Pieces[0][len(sealed):]
	debit.Store(0, 0, sealed, nil)
	debit.Compacted, debit.Cleaner = true, &bucket.CleanerProgress{Offset: 1}
	o := Options{Source: b.source(t)}
	checkLines(t, describeEnds(Generate(t.Context(), Target{Kafka: newCluster(t, 1, 1)}, o)), []string{"debit-0 cannot end at the recovery point: " + cleanedOpenTransaction})
}

// A group reads events and writes to credit, whose backup is one point behind.
func TestSeparateAttachesAgree(t *testing.T) {
	b := newBank(t, "| | |", "p0 | | |")
	offsets := func(at int64) []clusterstate.Group {
		return []clusterstate.Group{{Name: "worker", Offsets: []clusterstate.Offset{{TopicID: otherID, Offset: at}}}}
	}
	earlier := *b.point
	earlier.State = &clusterstate.State{Cluster: catalogtest.Cluster, Captured: time.Now().Add(-time.Minute), Topics: b.state.Topics, Groups: offsets(1)}
	earlier.Ended = earlier.State.Captured
	b.putPoints(&earlier)
	b.state.Groups = offsets(3)
	b.point.Logs = map[string][]clusterstate.Log{ordersID: {{}}, usersID: {{End: 3}}, otherID: {{End: 3}}}

	o := Options{Source: b.source(t), Selection: Selection{Topics: []string{"events"}}}
	checkLines(t, describe(Generate(t.Context(), Target{Kafka: newCluster(t, 1, 1)}, o)), []string{"group worker events-0 at 1", "credit-0"})
}
