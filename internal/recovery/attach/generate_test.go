package attach

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// describe renders a proposal, or an error, as lines that tests can search.
func describe(proposal *Proposal, err error) string {
	if err != nil {
		return "error: " + err.Error()
	}
	var out strings.Builder
	for _, t := range proposal.Plan.Topics {
		fmt.Fprintf(&out, "topic %s %s %v\n", t.Name, t.SourceID, t.Configs)
		for _, p := range t.Partitions {
			fmt.Fprintf(&out, "%s %d-%d of %d, %d aborts, %d replicas, references %t\n", t.Dir(p.Number), p.Start, p.End, p.KnownEnd, len(p.Aborts), len(p.Replicas), p.ReferencedBytes > 0)
		}
	}
	for _, g := range proposal.Plan.Groups {
		for _, o := range g.Offsets {
			fmt.Fprintf(&out, "group %s %s-%d at %d\n", g.Name, o.Topic, o.Partition, o.Offset)
		}
	}
	for _, a := range proposal.Plan.ACLs {
		fmt.Fprintf(&out, "acl %s %s %s\n", a.ResourceType, a.PatternType, a.ResourceName)
	}
	for _, p := range proposal.LeftOut {
		fmt.Fprintf(&out, "left out %s: %s\n", p.Topic, p.Text)
	}
	for _, text := range proposal.Plan.Incomplete {
		fmt.Fprintf(&out, "incomplete: %s\n", text)
	}
	return out.String() + strings.Join(slices.Concat(proposal.Plan.Notes, proposal.Plan.ManagedNotes, offsetNotes(proposal.Plan), proposal.Plan.NotApplied), "\n")
}

func loseSegment(s *lostCluster, _ *fakeCluster) {
	l := s.brokers[0].Logs["orders-0"]
	must(0, s.Delete(context.Background(), l.Key(l.Markers[1], bucket.LogSuffix)))
}

// recreateUsers makes the stored topic users a deleted one, and adds another of that name.
func recreateUsers(s *lostCluster, _ *fakeCluster) {
	r := s.Replica("c", 3, time.Hour)
	r.Topic = otherID
	r.Log("users-0").Upload(0, 3).Snapshot = catalogtest.EmptySnapshot()
	s.brokers = append(s.brokers, r)
	deleteUsers(s, nil)
	s.state.Topics = append(s.state.Topics, clusterstate.Topic{Name: "users", ID: otherID, Partitions: 1, Replicas: 1})
}

// compactUsers gives users-0 a segment with the offsets 10 to 19 and the given metadata. The markers
// have no timestamps, so --until can cut only a segment that contains the log start.
func compactUsers(value string) func(*lostCluster, *fakeCluster) {
	return func(s *lostCluster, _ *fakeCluster) {
		for _, r := range s.brokers {
			r.Files[bucket.LogStartFile] = []byte("0\n1\nusers 0 12\n")
			r.Logs["users-0"].Compacted = true
			l := r.Logs["users-0"].Upload(10, 20)
			key := l.Key(l.Markers[1], bucket.LogSuffix)
			content, _ := s.Bytes(key)
			s.Object(key, content, map[string]string{bucket.CompactedKey: value})
		}
	}
}

// emptyOrders deletes all records of orders-1.
func emptyOrders(s *lostCluster, _ *fakeCluster) {
	for _, r := range s.brokers {
		r.Logs["orders-1"].Start = 20
	}
}

func deleteUsers(s *lostCluster, _ *fakeCluster) { s.state.Topics[1].Deleted = time.Now() }

func journalOf(s *lostCluster) bucket.RealignJournal {
	return bucket.RealignJournal{Store: bucket.Plain(s.Bucket), Prefix: catalogtest.Prefix, Cluster: catalogtest.Cluster}
}

// interruptRealignment leaves an intent with three replicas of orders-0, and saves another number.
func interruptRealignment(saved int16) func(*lostCluster, *fakeCluster) {
	return func(s *lostCluster, _ *fakeCluster) {
		s.state.Topics[0].Replicas = saved
		in := bucket.RealignIntent{Topic: "orders", TopicID: ordersID, Replicas: []int32{0, 1, 2}, Replace: []int32{2}, Spare: new(int32(3))}
		must(0, journalOf(s).Put(context.Background(), in))
	}
}

func TestGenerate(t *testing.T) {
	for _, test := range []struct {
		name    string
		change  func(*lostCluster, *fakeCluster)
		options Options
		want    []string // a leading ! negates
	}{
		{name: "everything", want: []string{
			"topic orders " + ordersID + " map[cleanup.policy:delete min.insync.replicas:2 retention.bytes:-1 retention.ms:9000000000000 segment.bytes:2000000]",
			"map[cleanup.policy:compact retention.bytes:-1 retention.ms:9000000000000]",
			"orders-0 5-30 of 30, 0 aborts, 2 replicas, references true", "orders-1 0-20 of 26, 1 aborts", "orders-2 0-0 of 0", "users-0 0-10",
			"group billing orders-0 at 5\n", "group billing orders-1 at 20\n", "group mail users-0 at 4\n",
			"acl TOPIC PREFIXED ord\n", "acl TOPIC LITERAL users", "acl GROUP LITERAL billing", "acl TRANSACTIONAL_ID", "!acl CLUSTER", "READ --resource-pattern-type literal --cluster",
			"orders: leader.replication.throttled.replicas is not carried over", "producer_byte_rate=1000000' --entity-type clients --entity-default", "!left out", "!incomplete",
		}},
		{name: "smaller cluster", options: Options{ReplicationFactor: 1}, change: func(_ *lostCluster, c *fakeCluster) {
			c.brokers, c.settings = c.brokers[:1], map[string]string{minISR: "3", autoCreate: "true"}
		}, want: []string{
			"0 aborts, 1 replicas", "orders: min.insync.replicas is lowered from 2",
			"users: min.insync.replicas is lowered from 3", "!min.insync.replicas:2", "auto.create.topics.enable is on",
		}},
		{name: "no saved state", change: func(s *lostCluster, _ *fakeCluster) { s.state = nil }, want: []string{
			"topic users " + usersID + " map[cleanup.policy:delete retention.bytes:-1 retention.ms:-1]", "2 replicas", "!group billing",
			"incomplete: the store has no saved cluster state", "incomplete: orders, users: no settings are saved",
		}},
		{name: "no saved state, accepted", change: func(s *lostCluster, _ *fakeCluster) { s.state = nil }, options: Options{AcceptLoss: true},
			want: []string{"no saved cluster state", "!incomplete:"}},
		{name: "no saved state, and none needed", change: func(s *lostCluster, _ *fakeCluster) { s.state = nil },
			options: Options{SkipGroups: true, SkipACLs: true, TopicConfigs: map[string]string{cleanupPolicy: "delete"}}, want: []string{"topic users", "!incomplete:"}},
		{name: "parts of the state", change: func(s *lostCluster, _ *fakeCluster) {
			s.state.Failures = []clusterstate.Failure{{Part: clusterstate.PartACLs}, {Part: clusterstate.PartGroups, Complete: time.Now().Add(-time.Minute)}}
		}, want: []string{"incomplete: the saved cluster state is incomplete: ACLs", "\nthe saved cluster state is incomplete: group offsets"}},
		{name: "damaged state", change: func(s *lostCluster, _ *fakeCluster) {
			s.Object(bucket.ClusterStateKey(catalogtest.Prefix, "b"), []byte("x"), nil)
		}, want: []string{"incomplete: a saved cluster state", "group mail"}},
		{name: "realignment without a replica", change: interruptRealignment(2), want: []string{
			"orders-0 5-30 of 30, 0 aborts, 3 replicas", "users-0 0-10 of 10, 0 aborts, 2 replicas", "orders: the replication factor is 3, as before",
		}},
		{name: "realignment with a spare replica", change: interruptRealignment(4), want: []string{"0 aborts, 3 replicas", "!is lowered"}},
		{name: "realignment with all replicas", change: interruptRealignment(3), want: []string{"0 aborts, 3 replicas", "!realignment"}},
		{name: "lower factor since a realignment", change: interruptRealignment(1), want: []string{"0 aborts, 1 replicas", "!realignment"}},
		{name: "realignment and a flag", change: interruptRealignment(2), options: Options{ReplicationFactor: 2}, want: []string{"!3 replicas", "!realignment"}},
		{name: "unreadable intent", change: func(s *lostCluster, _ *fakeCluster) {
			s.Object(journalOf(s).Key(bucket.RealignIntent{TopicID: ordersID}), []byte("x"), nil)
		}, want: []string{"0 aborts, 2 replicas", "may have changed a replication factor"}},
		{name: "too many replicas", options: Options{ReplicationFactor: 4}, want: []string{"error: --replication-factor 4"}},
		{name: "too many in sync", options: Options{TopicConfigs: map[string]string{minISR: "3"}}, want: []string{"left out users: --topic-config min.insync"}},
		{name: "a topic of the target gets no patterns", change: func(_ *lostCluster, c *fakeCluster) { c.addTopic("ordinary", nil, []int32{11}) },
			want: []string{"acl TOPIC LITERAL orders", "!acl TOPIC PREFIXED", "prefixed --topic ord\n", "acl TRANSACTIONAL_ID"}},
		{name: "rename", options: Options{Selection: Selection{Rename: map[string]string{"orders": "copy", "users": "people"}}},
			want: []string{"copy-1 0-20", "group billing copy-1 at 20", "acl TOPIC LITERAL copy", "acl TOPIC LITERAL people", "!acl TOPIC LITERAL users", "!--topic users"}},
		{name: "rename collides", options: Options{Selection: Selection{Rename: map[string]string{"orders": "users"}}}, want: []string{"error: --rename: both"}},
		{name: "rename of nothing", options: Options{Selection: Selection{Rename: map[string]string{"x": "y"}}}, want: []string{"error: --rename x"}},
		{name: "no match", options: Options{Selection: Selection{Topics: []string{"x*"}}}, want: []string{"no topic to attach matches"}},
		{name: "wrong cluster", options: Options{Selection: Selection{Cluster: "X"}}, want: []string{"only topics of C"}},
		{name: "name exists", change: func(_ *lostCluster, c *fakeCluster) { c.addTopic("users", nil, []int32{11}) },
			want: []string{"left out users: the target cluster has a topic", "topic orders", "!group mail", "!acl TOPIC LITERAL users"}},
		{name: "until", options: Options{Selection: Selection{Until: segmenttest.Time(7)}},
			want: []string{"orders-0 5-8 of 0,", "group billing orders-0 at 5", "!left out"}},
		{name: "until, before the first record", change: compactUsers(bucket.CompactedComplete), options: Options{Selection: Selection{Until: segmenttest.Time(7)}},
			want: []string{"left out users: --until excludes all records", segmenttest.Time(12).UTC().Format(time.RFC3339Nano), "topic orders"}},
		{name: "until, before the first record and accepted", change: compactUsers(bucket.CompactedComplete),
			options: Options{Selection: Selection{Until: segmenttest.Time(7)}, AcceptLoss: true}, want: []string{"users-0 12-12", "!left out"}},
		{name: "until, before one partition was emptied", change: emptyOrders, options: Options{Selection: Selection{Until: segmenttest.Time(7)}},
			want: []string{"left out orders: orders-1: --until leaves no record, but the offsets below 20", "!orders-2:", "topic users"}},
		{name: "until, before one partition was emptied and accepted", change: emptyOrders,
			options: Options{Selection: Selection{Until: segmenttest.Time(7)}, AcceptLoss: true}, want: []string{"orders-1 20-20", "!left out"}},
		{name: "until, before one partition's first kept record", options: Options{Selection: Selection{Until: segmenttest.Time(3)}},
			want: []string{"left out orders: orders-0: --until leaves no record, but the offsets below 5", "!orders-2:"}},
		{name: "deleted and matched", change: deleteUsers, options: Options{Selection: Selection{Topics: []string{"users*"}}},
			want: []string{"a pattern never selects a deleted topic; name one with --topic users", "!did you mean"}},
		{name: "until, not compacted yet", change: compactUsers(bucket.CompactedComplete), options: Options{Selection: Selection{Until: segmenttest.Time(17)}},
			want: []string{"users-0 12-18 of 0,", "!left out"}},
		{name: "until, compacted", change: compactUsers(bucket.CompactedSparse), options: Options{Selection: Selection{Until: segmenttest.Time(17)}},
			want: []string{"left out users: users-0: the log was compacted"}},
		{name: "until, compacted and accepted", change: compactUsers(bucket.CompactedSparse),
			options: Options{Selection: Selection{Until: segmenttest.Time(17)}, AcceptLoss: true}, want: []string{"users-0 12-18 of 0,", "!left out"}},
		{name: "compacted", change: compactUsers(bucket.CompactedSparse), want: []string{"users-0 12-20", "!left out"}},
		{name: "Kafka's remote storage", change: func(s *lostCluster, _ *fakeCluster) {
			s.state = nil
			s.brokers[0].Logs["orders-0"].Start = 10
		}, want: []string{"orders-0 10-30", "incomplete: orders: " + remoteNotAttached, "!left out"}},
		{name: "Kafka's remote storage, known only from the saved state", change: func(s *lostCluster, _ *fakeCluster) {
			s.state.Topics[1].Effective[remoteStorage] = "true"
			users := s.brokers[0].Logs["users-0"]
			users.Start = 10
			users.Epochs = [][2]uint64{{0, 10}}
		}, want: []string{"users-0 10-10", "incomplete: users: " + remoteNotAttached, "!remote.storage.enable:"}},
		{name: "Kafka's remote storage has no other records", change: func(s *lostCluster, _ *fakeCluster) {
			s.state.Topics[0].Effective[remoteStorage] = "true"
			s.state.Topics[1].Effective[remoteStorage] = "true"
		}, want: []string{"orders-0 5-30", "users-0 0-10", "!" + remoteNotAttached}},
		{name: "until, before the first records were removed", options: Options{Selection: Selection{Until: segmenttest.Time(7)}},
			want: []string{"orders: records that Kafka has removed since --until", "!users: records that", "!incomplete"}},
		{name: "gap", change: loseSegment, want: []string{"left out orders: orders-0: ", "--accept-loss", "topic users"}},
		{name: "accepted gap", change: loseSegment, options: Options{AcceptLoss: true}, want: []string{"orders-0 5-10 of 30", "!left out"}},
		{name: "partition not in the store", change: func(s *lostCluster, _ *fakeCluster) { s.state.Topics[1].Partitions = 2 },
			want: []string{"left out users: users-1: the store has no log"}},
		{name: "retention by time", options: Options{TopicConfigs: map[string]string{retentionMs: "1000"}},
			want: []string{"left out orders: with retention.ms=1000", "topic users"}},
		{name: "retention by size", options: Options{TopicConfigs: map[string]string{retentionBytes: "100"}}, want: []string{"left out orders: with retention.bytes=100"}},
		{name: "accepted retention", options: Options{TopicConfigs: map[string]string{retentionMs: "1000"}, AcceptRetention: true},
			want: []string{"!left out", "orders: with retention.ms=1000"}},
		{name: "unknown setting", change: func(_ *lostCluster, c *fakeCluster) { c.unknown = "segment.bytes" },
			want: []string{"!segment.bytes:", "topic orders", "incomplete: orders: segment.bytes=2000000 is not carried over"}},
		{name: "inherited settings", change: func(s *lostCluster, c *fakeCluster) {
			maps.Copy(s.state.Topics[1].Effective, map[string]string{
				minISR: "2", "max.message.bytes": "4000000", "message.timestamp.type": "LogAppendTime", "segment.ms": "7200000", "compression.type": "lz4",
				"message.format.version": "3.0-IV1", "local.retention.ms": "1", remoteStorage: "false",
			})
			maps.Copy(c.settings, map[string]string{
				minISR: "1", "message.max.bytes": "1048588", "log.message.timestamp.type": "CreateTime", "log.roll.ms": "", "log.roll.hours": "2",
				"compression.type": "producer", "log.local.retention.ms": "-2",
			})
		}, options: Options{TopicConfigs: map[string]string{"compression.type": "zstd"}}, want: []string{
			"map[cleanup.policy:compact compression.type:zstd max.message.bytes:4000000 message.timestamp.type:LogAppendTime min.insync.replicas:2 retention.bytes:-1 retention.ms:9000000000000]",
			"users: the source's brokers had max.message.bytes=4000000 and the target's have 1048588",
			"users: the inherited message.format.version=3.0-IV1 is not carried over", "!lz4", "!remote.", "!incomplete",
		}},
		{name: "inherited settings, and more in sync than replicas", change: func(s *lostCluster, c *fakeCluster) {
			s.state.Topics[1].Effective[minISR] = "2"
			c.settings[minISR] = "1"
		}, options: Options{ReplicationFactor: 1}, want: []string{"orders, users: min.insync.replicas is lowered from 2", "!min.insync.replicas:2"}},
		{name: "inherited settings, and unknown defaults", change: func(_ *lostCluster, c *fakeCluster) {
			c.fault = func(call string, _ bool) error { return map[string]error{"BrokerConfigs": errors.New("denied")}[call] }
		}, want: []string{"delete.retention.ms:5 flush.ms:1", "all inherited settings are set on the topics: denied"}},
		{name: "refused values", change: func(s *lostCluster, c *fakeCluster) {
			c.settings["log.flush.interval.ms"] = "7"
			c.settings["log.cleaner.delete.retention.ms"] = "7"
			c.policy = func(t *attachplan.Topic) error {
				if t.Configs["segment.bytes"]+t.Configs["delete.retention.ms"] != "" {
					return errors.New("POLICY_VIOLATION: no")
				}
				return nil
			}
		}, want: []string{
			"map[cleanup.policy:delete flush.ms:1 min.insync.replicas:2 retention.bytes:-1 retention.ms:9000000000000]", "!left out",
			"incomplete: orders: segment.bytes=2000000 is not carried over, because the target cluster refuses it (POLICY_VIOLATION: no)",
			"incomplete: orders, users: delete.retention.ms=5 is not",
		}},
		{name: "a policy requires a setting", change: func(_ *lostCluster, c *fakeCluster) {
			c.unknown = "segment.bytes"
			c.policy = func(t *attachplan.Topic) error {
				if t.Name == "orders" && t.Configs[minISR] == "" {
					return errors.New("POLICY_VIOLATION: no")
				}
				return nil
			}
		}, want: []string{"orders: segment.bytes=2000000 is not carried over", "!left out"}},
		{name: "refused compaction lag", change: func(s *lostCluster, c *fakeCluster) {
			s.state.Topics[1].Configs = map[string]string{cleanupPolicy: "compact", compactionLag: "1000"}
			c.unknown = compactionLag
		}, want: []string{"left out users: the target cluster refuses"}},
		{name: "refused retention", change: func(_ *lostCluster, c *fakeCluster) { c.unknown = retentionMs }, want: []string{"left out orders: the target cluster refuses"}},
		{name: "unknown setting in a flag", change: func(_ *lostCluster, c *fakeCluster) { c.unknown = "x" }, options: Options{TopicConfigs: map[string]string{"x": "1"}},
			want: []string{"left out orders: the target cluster refuses"}},
		{name: "no authorizer", change: func(_ *lostCluster, c *fakeCluster) { c.noACLs = true }, want: []string{"error: ", "--skip-acls"}},
		{name: "skip", change: func(_ *lostCluster, c *fakeCluster) { c.noACLs = true }, options: Options{SkipACLs: true, SkipGroups: true},
			want: []string{"topic orders", "!acl ", "!group billing"}},
		{name: "deleted", change: deleteUsers, want: []string{"!topic users", "users: deleted", "!left out"}},
		{name: "two patterns", change: deleteUsers, options: Options{Selection: Selection{Topics: []string{"ord*", "users"}}}, want: []string{"orders-0", "users-0 0-10"}},
		{name: "one of two patterns matches nothing", options: Options{Selection: Selection{Topics: []string{"orders", "usres"}}}, want: []string{`no topic to attach matches "usres"`}},
		{name: "one of two patterns matches a deleted topic", change: deleteUsers, options: Options{Selection: Selection{Topics: []string{"orders", "use*"}}},
			want: []string{"a deleted topic needs its exact name"}},
		{name: "deleted and named", change: deleteUsers, options: Options{Selection: Selection{Topics: []string{"users"}}}, want: []string{"users-0 0-10", "group mail users-0 at 4"}},
		{name: "recreated", change: recreateUsers, want: []string{"topic users " + otherID, "group mail users-0 at 1", "also has a deleted topic"}},
		{name: "recreated and named", change: recreateUsers, options: Options{Selection: Selection{Topics: []string{"users"}}}, want: []string{"left out users", "--topic-id users=ID"}},
		{name: "recreated and chosen", change: recreateUsers, options: Options{Selection: Selection{TopicIDs: map[string]string{"users": usersID}}}, want: []string{"users-0 0-10"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			s, c := newLostCluster(t), newCluster(t, 1, 1, 1)
			if test.change != nil {
				test.change(s, c)
			}
			o := test.options
			if !o.Until.IsZero() {
				s.putPoints(s.point(0, 20, 10)) // shows that the logs have all records before that time
			}
			o.Source = s.options(t).Source
			o.SplitTransactions = true
			keys := s.Keys()
			proposal, err := Generate(t.Context(), Target{Kafka: c}, o)
			checkLines(t, describe(proposal, err), test.want)
			if err == nil && len(proposal.Plan.Topics) > 0 {
				must(attachplan.Parse(must(proposal.Plan.Marshal())))
			}
			if !slices.Equal(keys, s.Keys()) {
				t.Error("the source's keys have changed")
			}
		})
	}
}

func TestOtherBucketIsCopied(t *testing.T) {
	o, c := newLostCluster(t).options(t), newCluster(t, 1, 1)
	for url, want := range map[string]bool{"s3://bucket/q": true, "s3://bucket2/q": false} {
		p := must(Generate(t.Context(), Target{Kafka: c, Stores: []Store{{Store: o.Source.Store, URL: url, Prefix: "q"}}}, o)).Plan.Topics[1].Partitions[0]
		if p.ReferencedBytes > 0 != want || p.CopiedBytes > 0 == want {
			t.Errorf("%s: %+v", url, p)
		}
	}
}

func TestNoteOnUnencryptedReferences(t *testing.T) {
	o, c, keys := newLostCluster(t).options(t), newCluster(t, 1, 1), codec.StaticKeys{must(codec.NewKey())}
	for _, tc := range []struct {
		url  string
		keys codec.StaticKeys
		want bool
	}{{"s3://bucket/q", keys, true}, {"s3://bucket/q", nil, false}, {"s3://bucket2/q", keys, false}} {
		target := Target{Kafka: c, Stores: []Store{{Store: bucket.New(o.Source.Store, tc.keys), URL: tc.url, Prefix: "q"}}}
		notes := strings.Join(must(Generate(t.Context(), target, o)).Plan.Notes, "\n")
		if strings.Contains(notes, "stay unencrypted") != tc.want {
			t.Errorf("%s with %d keys: %s", tc.url, len(tc.keys), notes)
		}
	}
}

// Replicas are in different racks where possible, and racks of equal size give a balanced result.
func TestAssignment(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		racks, perRack, named := 1+random.IntN(4), 1+random.IntN(3), random.IntN(3) > 0
		var brokers []Broker
		for i := range racks * perRack {
			brokers = append(brokers, Broker{Node: int32(i)})
			if named {
				brokers[i].Rack = fmt.Sprint(i / perRack)
			}
		}
		a, factor := newAssigner(brokers), 1+random.IntN(min(len(brokers), 4))
		leaders, replicas := make([]int, len(brokers)), make([]int, len(brokers))
		for range 1 + random.IntN(100) {
			nodes, used := a.next(factor), map[string]bool{}
			leaders[nodes[0]]++
			for _, node := range nodes {
				replicas[node]++
				used[brokers[node].Rack] = true
			}
			if len(distinct(nodes)) != factor || (named && len(used) != min(factor, racks)) {
				t.Fatalf("seed %d: replicas %v in the racks %v", seed, nodes, slices.Collect(maps.Keys(used)))
			}
		}
		if slices.Max(leaders)-slices.Min(leaders) > 1 || slices.Max(replicas)-slices.Min(replicas) > 3 {
			t.Errorf("seed %d: leaders %v, replicas %v", seed, leaders, replicas)
		}
	}
}

// Kafka refuses DeleteRecords for a topic that is only compacted.
func TestCompactedLogThatStartsInsideABatch(t *testing.T) {
	s, c := newLostCluster(t), newCluster(t, 1, 1)
	batches, _, next := segmenttest.Kafka(10, 3, 2, 8)
	for _, r := range s.brokers {
		r.Files[bucket.LogStartFile] = []byte("0\n1\nusers 0 13\n")
		r.Logs["users-0"].Store(10, next-1, batches, nil)
	}
	o := s.options(t)
	if got := describe(Generate(t.Context(), Target{Kafka: c}, o)); !strings.Contains(got, "left out users: users-0 starts inside a batch") {
		t.Errorf("with compact:\n%s", got)
	}
	o.TopicConfigs = map[string]string{cleanupPolicy: "compact,delete"}
	if got := describe(Generate(t.Context(), Target{Kafka: c}, o)); !strings.Contains(got, "users-0 13-16") {
		t.Errorf("with compact,delete:\n%s", got)
	}
}

// A new cluster has the id of the lost one, and has saved its own state. Its volumes may also have
// taken the names of the lost ones.
func TestNewClusterWithTheSameID(t *testing.T) {
	for _, names := range [][]string{{"c", "d"}, {"a", "b"}} {
		s, c := newLostCluster(t), newCluster(t, 1, 1)
		s.state.Directory, s.state.Captured = "lost", time.Now().Add(-time.Hour)
		s.brokers[0].Private, s.brokers[0].Topic = true, otherID
		s.brokers[0].Log("private-0").Upload(0, 7).Snapshot = catalogtest.EmptySnapshot()
		s.state.Topics = append(s.state.Topics, clusterstate.Topic{Name: "private", ID: otherID, Partitions: 1, Effective: map[string]string{}})
		o := s.options(t)
		for _, r := range s.brokers {
			r.Backup()
		}
		for node, name := range names {
			r := s.Replica(name, node, 0)
			r.Owner.Volume = strings.Repeat(name, 32)
			r.Claim(0)
			r.PutManifests()
			state := &clusterstate.State{Cluster: catalogtest.Cluster, Directory: name, Captured: time.Now()}
			if name == "a" {
				state.Earlier = []*clusterstate.State{s.state}
			}
			must(0, clusterstate.Write(t.Context(), bucket.Plain(s.Bucket), catalogtest.Prefix, name, state))
		}
		got := describe(Generate(t.Context(), Target{Kafka: c}, o))
		for _, want := range []string{
			"-30 of 30", "private-0 0-7", "segment.bytes:2000000", "group mail users-0 at 4", "acl GROUP LITERAL billing", "acl TRANSACTIONAL_ID",
			"producer_byte_rate", "those of the earlier one",
		} {
			if !strings.Contains(got, want) || strings.Contains(got, "left out") || strings.Contains(got, "heartbeat") {
				t.Errorf("volumes %v: want %q in:\n%s", names, want, got)
			}
		}
	}
}
