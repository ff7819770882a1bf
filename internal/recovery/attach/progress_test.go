package attach

import (
	"encoding/binary"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

const connectKey = `["lines",{"filename":"a.txt"}]`

// transactionalBit is in the attributes of a batch.
const transactionalBit = 1 << 4

// appendUsers gives users-0 a segment from offset 10 on, with a batch for each key.
func (s *lostCluster) appendUsers(attributes int16, keys ...string) {
	var content []byte
	for i, key := range keys {
		body := (&kmsg.Record{Key: []byte(key)}).AppendTo(nil)[1:] // without its length
		batch := kmsg.RecordBatch{FirstOffset: int64(10 + i), Magic: 2, Attributes: attributes, ProducerID: 7, NumRecords: 1}
		batch.Records = append(binary.AppendVarint(nil, int64(len(body))), body...)
		encoded := batch.AppendTo(nil)
		segmenttest.KafkaSeal(encoded)
		content = append(content, encoded...)
	}
	for _, r := range s.brokers {
		r.Logs["users-0"].Store(10, uint64(9+len(keys)), content, nil)
	}
}

func TestApplications(t *testing.T) {
	named := Options{Selection: Selection{ProgressTopics: []string{"u*"}}}
	latest := Options{Selection: Selection{AtText: "latest"}}
	connect := func(s *lostCluster, _ *clusterstate.Point) { s.appendUsers(0, "typed by hand", connectKey) }
	growing := func(s *lostCluster, p *clusterstate.Point) {
		connect(s, p)
		p.Logs[usersID][0].Growth = 2
	}
	incomplete := func(_ *lostCluster, p *clusterstate.Point) { p.Logs[ordersID][0].End = 99 }
	for _, test := range []struct {
		name    string
		change  func(*lostCluster, *clusterstate.Point)
		options Options
		want    []string
	}{
		{name: "an ordinary compacted topic", want: []string{"users-0 0-10", "!progress"}},
		{name: "Connect", change: connect, want: []string{"users-0 0-5 of 0,", "orders-0 5-30", "followed it: users", "!incomplete"}},
		{name: "Connect without groups", change: func(s *lostCluster, p *clusterstate.Point) {
			connect(s, p)
			s.state.Groups = nil
		}, want: []string{"users-0 0-5"}},
		{name: "progress while the point was read", change: growing, want: []string{"users-0 0-3"}},
		{name: "the same with --at", change: growing, options: latest, want: []string{"users-0 0-3", "orders-1 0-6"}},
		{name: "recognition off", change: connect, options: Options{Selection: Selection{ProgressTopics: []string{""}}}, want: []string{"users-0 0-12"}},
		{name: "newer than the point", options: named, change: func(_ *lostCluster, p *clusterstate.Point) { p.State.Topics = p.State.Topics[:1] },
			want: []string{"users-0 0-10", "incomplete: users: no complete recovery point"}},
		{name: "named", options: named, want: []string{"users-0 0-5", "!incomplete"}},
		{name: "misspelled", options: Options{Selection: Selection{ProgressTopics: []string{"x"}}}, want: []string{"--progress-topic: no selected topic"}},
		{name: "empty at the point", options: named, change: func(_ *lostCluster, p *clusterstate.Point) { p.Logs[usersID][0].End = 0 },
			want: []string{"users-0 0-0", "mail users-0 at 0"}},
		{name: "no complete point", options: named, change: incomplete, want: []string{"users-0 0-10", "incomplete: users: no complete recovery point"}},
		{name: "no saved state", options: named, change: func(s *lostCluster, _ *clusterstate.Point) { s.state = nil },
			want: []string{"incomplete: users: no complete recovery point"}},
		{name: "cleaned beyond the point", options: named, change: func(s *lostCluster, p *clusterstate.Point) {
			compactUsers(bucket.CompactedSparse)(s, nil)
			p.Logs[usersID][0] = clusterstate.Log{Start: 12, End: 15}
		}, want: []string{"users-0 12-15", "incomplete: users: a connector may lose its progress"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := newLostCluster(t)
			p := s.point(1, 6, 5)
			if test.change != nil {
				test.change(s, p)
			}
			s.putPoints(p)
			test.options.Source = s.options(t).Source
			test.options.SplitTransactions = true
			proposal, err := Generate(t.Context(), Target{Kafka: newCluster(t, 1, 1)}, test.options)
			checkLines(t, describe(proposal, err), test.want)
			if err == nil {
				must(attachplan.Parse(must(proposal.Plan.Marshal())))
			}
		})
	}
}

func TestIsConnectKey(t *testing.T) {
	for key, want := range map[string]bool{
		connectKey: true, `["a",null]`: true, `{"schema":null,"payload":` + connectKey + `}`: true,
		``: false, `null`: false, `["a","b"]`: false, `[1,{}]`: false, `["a",{},1]`: false, `{"id":1}`: false, `connector-a`: false,
	} {
		if isConnectKey([]byte(key)) != want {
			t.Errorf("%s: want %t", key, want)
		}
	}
}

func TestManagedSettings(t *testing.T) {
	o, c := newLostCluster(t).options(t), newCluster(t, 1, 1)
	c.settings = map[string]string{"log.cleanup.policy": "delete", "log.retention.bytes": "-1", "log.retention.ms": "", "log.retention.hours": "2500000"}
	checkLines(t, describe(Generate(t.Context(), Target{Kafka: c}, o)), []string{"!whatever manages"})
	o.TopicConfigs = map[string]string{retentionMs: "-1"}
	checkLines(t, describe(Generate(t.Context(), Target{Kafka: c}, o)), []string{"copy retention.ms=-1 into whatever manages", "resets them: orders, users"})
	o.ReplicationFactor = 1
	checkLines(t, describe(Generate(t.Context(), Target{Kafka: c}, o)), []string{"copy min.insync.replicas=1 retention.ms=-1 into", "resets them: users"})
}
