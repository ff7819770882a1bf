//go:build nightly

package readbucket

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/internal/testutil/seedtest"
)

// futureEpoch is a leader epoch that the broker never reaches.
const futureEpoch = 99

// TestServeFields compares every field of a read replica's responses with a broker's, in all
// versions.
func TestServeFields(t *testing.T) {
	t.Parallel()
	previous, err := fixture.Install.Previous()
	if err != nil {
		t.Fatal(err)
	}

	for name, install := range map[string]kafkaserver.Install{"current": fixture.Install, "previous": previous} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newComparedLog(t, install)
			l.findVersions()
			l.compareChanges()
			l.compareDeletions()
			l.compareCommits()
			for i := 0; i < 6 || len(l.missingVersions()) > 0; i++ {
				if i == 20 {
					t.Fatalf("some versions of %v were not compared", l.missingVersions())
				}
				l.compareGroup(fmt.Sprint("group-", i), i%2 == 0)
			}
		})
	}
}

// comparedLog is a comparison with the topic t. Its partition 0 changes, and partition 1 is empty.
type comparedLog struct {
	*comparison
	admin      *kadm.Client
	id         [16]byte
	start, end int64
	epoch      int32
}

// newComparedLog gives the log segments with transactions, a tail, and two leader epochs.
func newComparedLog(t *testing.T, install kafkaserver.Install) *comparedLog {
	store, endpoint := fixture.S3Store(t)
	o := readBucketOptions()
	o.Install = install
	o.Broker["auto.create.topics.enable"] = "false"
	node := fixture.NewNode(t, store, o)
	node.MustUp()
	b := watchBucket(node, endpoint)

	b.create("t", 1, "config.max.message.bytes=654321")
	b.sendTransactions(b.producer(), "t")
	b.Must(b.Broker.Stop())
	b.Must(b.Broker.Start(b.Ctx))
	b.send(b.producer(), "t", 4000, 50)

	admin := kadm.NewClient(b.producer())
	_, err := admin.CreatePartitions(b.Ctx, 1, "t")
	b.Must(err)
	b.topics["t"]++
	b.awaitCoordinator()

	cmd := b.command(context.Background(), "serve", "--listen", "127.0.0.1:0", "--poll-interval", "500ms")
	c := &comparison{readBucket: b, replica: startServer(t, cmd, t.TempDir()).Address, random: seedtest.Rand(t)}
	c.versions, c.sent, c.reported = map[int16][]int16{}, map[int16]int{}, map[string]bool{}
	b.Eventually("the server has the topic's settings", b.hasSetting(c.replica, "t", "max.message.bytes=654321"))

	l := &comparedLog{comparison: c, admin: admin}
	l.awaitReplica(func() {})
	return l
}

// awaitReplica waits until the replica has the broker's offsets, and notes them. It calls meanwhile
// before each check.
func (l *comparedLog) awaitReplica(meanwhile func()) {
	list := func(timestamp int64) kmsg.Request {
		partitions := []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: timestamp}, {Partition: 1, Timestamp: timestamp}}
		return &kmsg.ListOffsetsRequest{Version: 1, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: "t", Partitions: partitions}}}
	}
	requests := []kmsg.Request{list(-2), list(-1), &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: new("t")}}}}

	var got []kmsg.Response
	l.Eventually("the replica has the broker's offsets", func() (bool, error) {
		meanwhile()
		want := l.ask(l.Bootstrap(), requests...)
		got = l.ask(l.replica, requests...)
		return maps.Equal(fieldsOf(want[0]), fieldsOf(got[0])) && maps.Equal(fieldsOf(want[1]), fieldsOf(got[1])), nil
	})

	offset := func(i int) int64 { return got[i].(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].Offset }
	topic := got[2].(*kmsg.MetadataResponse).Topics[0]
	l.start, l.end, l.id, l.epoch = offset(0), offset(1), topic.TopicID, topic.Partitions[0].LeaderEpoch
}

// findVersions checks that the replica accepts the broker's versions of its requests.
func (c *comparison) findVersions() {
	supported := func(address string) []kmsg.ApiVersionsResponseApiKey {
		return c.ask(address, &kmsg.ApiVersionsRequest{})[0].(*kmsg.ApiVersionsResponse).ApiKeys
	}
	replica := supported(c.replica)

	for _, broker := range supported(c.Bootstrap()) {
		key := kmsg.Key(broker.ApiKey)
		i := slices.IndexFunc(replica, func(api kmsg.ApiVersionsResponseApiKey) bool { return api.ApiKey == broker.ApiKey })
		if i < 0 || key == kmsg.Produce || key == kmsg.InitProducerID { // producers are only refused
			continue
		}

		for version := broker.MinVersion; version <= broker.MaxVersion; version++ {
			if replica[i].MinVersion <= version && version <= replica[i].MaxVersion {
				c.versions[broker.ApiKey] = append(c.versions[broker.ApiKey], version)
			} else if !isOmitted(key, version) {
				c.T.Errorf("the replica lacks version %d of %s", version, key.Name())
			}
		}
	}
}

// missingVersions returns the kinds of requests that were not sent in each version yet.
func (c *comparison) missingVersions() (names []string) {
	for key, versions := range c.versions {
		if c.sent[key] < len(versions) {
			names = append(names, kmsg.NameForKey(key))
		}
	}
	return names
}

func isOmitted(key kmsg.Key, version int16) bool {
	for _, o := range omittedVersions {
		if o.key == key && o.from <= version && version <= o.to {
			return true
		}
	}
	return false
}

// compareChanges changes the log in single steps, while the store is slow or down. Until the
// replica has caught up, each of its fields must be the broker's from before or after the step.
func (l *comparedLog) compareChanges() {
	for i, change := range l.changes() {
		requests := l.readRequests()
		before := l.ask(l.Bootstrap(), requests...)

		isDown := i%5 == 0 // the first outage meets empty caches
		l.proxy.Latency(pick(l.comparison, 0, 30*time.Millisecond, 100*time.Millisecond))
		if isDown {
			l.Must(l.proxy.Set(l.Ctx, pick(l.comparison, proxy.Refuse, proxy.Hang)))
		}
		change()

		var during [][]kmsg.Response
		record := func() { during = append(during, l.ask(l.replica, requests...)) }
		record()
		l.Must(l.proxy.Set(l.Ctx, proxy.Pass))
		l.awaitReplica(record)

		after := l.ask(l.Bootstrap(), requests...)
		for _, responses := range during {
			for j, request := range requests {
				l.compareWithEither(request, fieldsOf(before[j]), fieldsOf(after[j]), fieldsOf(responses[j]), isDown)
			}
		}
		l.proxy.Latency(0)
		l.compare(l.readRequests()...)
	}
}

func (c *comparison) compareWithEither(request kmsg.Request, before, after, replica fields, mayFail bool) {
	sinceBefore, differences := unintended(request, before, replica), unintended(request, after, replica)
	maps.DeleteFunc(differences, func(path string, d difference) bool {
		_, differsFromBoth := sinceBefore[path]
		_, code := d.beside("ErrorCode")
		isRetried := slices.Contains([]int16{kerr.NotLeaderForPartition.Code, kerr.LeaderNotAvailable.Code}, int16(number(code)))
		return !differsFromBoth || (mayFail && isRetried)
	})
	c.report(differences)
}

// changes returns steps that each append one batch.
func (l *comparedLog) changes() []func() {
	plain, transactional := l.producer(), l.producer(kgo.TransactionalID("fields"), kgo.TransactionTimeout(15*time.Minute))
	sendWith := func(client *kgo.Client) {
		l.Must(client.ProduceSync(l.Ctx, &kgo.Record{Topic: "t", Value: make([]byte, l.random.IntN(50_000))}).FirstErr())
	}

	send := func() { sendWith(plain) }
	begin := func() {
		l.Must(transactional.BeginTransaction())
		sendWith(transactional)
	}
	end := func() {
		l.Must(transactional.EndTransaction(l.Ctx, pick(l.comparison, kgo.TryAbort, kgo.TryCommit)))
		l.Eventually("the transaction has its marker", func() (bool, error) {
			stable, err := l.admin.ListCommittedOffsets(l.Ctx, "t")
			return stable["t"][0].Offset > l.end, err
		})
	}
	return []func(){send, begin, send, end, begin, end}
}

// compareDeletions moves the log start offset into the first segment, and then into the second
// epoch.
func (l *comparedLog) compareDeletions() {
	for _, offset := range []int64{1 + l.random.Int64N(500), l.end - 40} {
		_, err := l.admin.DeleteRecords(l.Ctx, kadm.OffsetsList{{Topic: "t", At: offset}}.Offsets())
		l.Must(err)
		l.awaitReplica(func() {})
		l.compare(l.readRequests()...)
	}
}

// topic usually returns t, and otherwise a topic that does not exist.
func (l *comparedLog) topic() (name string, id [16]byte) {
	if l.random.IntN(8) == 0 {
		return "unknown", [16]byte{1, 2, 3}
	}
	return "t", l.id
}

// readRequests returns random requests that change nothing.
func (l *comparedLog) readRequests() (requests []kmsg.Request) {
	c := l.comparison
	for range 17 {
		name, id := l.topic()
		epoch, isolation := pick(c, -1, -1, l.epoch, l.epoch, l.epoch, 0, futureEpoch), pick[int8](c, 0, 1)
		other := pick[int32](c, 1, 7)

		fetch := kmsg.NewPtrFetchRequest()
		first, second := kmsg.NewFetchRequestTopicPartition(), kmsg.NewFetchRequestTopicPartition()
		first.FetchOffset = pick(c, l.start-1, l.start, c.random.Int64N(l.end), c.random.Int64N(l.end), l.end-c.random.Int64N(5), l.end, l.end+9)
		first.CurrentLeaderEpoch, first.PartitionMaxBytes, second.Partition = epoch, pick[int32](c, 1, 100_000, 1<<20), other
		fetch.IsolationLevel, fetch.MaxWaitMillis, fetch.MinBytes = isolation, 200, 1
		fetch.Topics = []kmsg.FetchRequestTopic{{Topic: name, TopicID: id, Partitions: []kmsg.FetchRequestTopicPartition{first, second}}}

		timestamp := pick(c, -1, -2, -3, -4-c.random.Int64N(3), l.first.UnixMilli()+c.random.Int64N(45_000), math.MaxInt64/2)
		list := &kmsg.ListOffsetsRequest{ReplicaID: -1, IsolationLevel: isolation, Topics: []kmsg.ListOffsetsRequestTopic{{
			Topic: name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{
				{CurrentLeaderEpoch: epoch, Timestamp: timestamp, MaxNumOffsets: 1},
				{Partition: other, CurrentLeaderEpoch: -1, Timestamp: timestamp, MaxNumOffsets: 1},
			},
		}}}

		epochEnd := &kmsg.OffsetForLeaderEpochRequest{ReplicaID: -1, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{{
			Topic: name, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: epoch, LeaderEpoch: c.random.Int32N(l.epoch+3) - 1}},
		}}}

		metadata := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}, IncludeTopicAuthorizedOperations: pick(c, false, true)}
		if c.versioned(metadata).GetVersion() >= 12 && pick(c, false, true) {
			metadata.Topics[0] = kmsg.MetadataRequestTopic{TopicID: id}
		}
		requests = append(requests, c.versioned(fetch), c.versioned(list), c.versioned(epochEnd), metadata)
	}

	name, _ := l.topic()
	return append(requests,
		c.versioned(&kmsg.ApiVersionsRequest{ClientSoftwareName: "fields", ClientSoftwareVersion: "1"}),
		c.versioned(&kmsg.FindCoordinatorRequest{CoordinatorKey: "a", CoordinatorKeys: []string{"a", "b"}}),
		c.versioned(&kmsg.DescribeClusterRequest{EndpointType: 1, IncludeClusterAuthorizedOperations: pick(c, false, true)}),
		c.versioned(&kmsg.DescribeACLsRequest{ResourceType: 1, ResourcePatternType: 1, Operation: 1, PermissionType: 1}),
		c.versioned(&kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name}}}),
	)
}

// compareCommits compares the offsets of groups without members.
func (l *comparedLog) compareCommits() {
	c := l.comparison
	for range 60 {
		group := pick(c, "a", "b")
		name, id := l.topic()
		offset := kmsg.OffsetCommitRequestTopicPartition{
			Partition: pick[int32](c, 0, 0, 0, 7), Offset: c.random.Int64N(l.end), Timestamp: -1, LeaderEpoch: pick(c, -1, 0, l.epoch, futureEpoch),
			Metadata: pick(c, nil, new(""), new("text"), new(strings.Repeat("x", 5000))),
		}
		// With only refused offsets, Kafka would create a group that has none.
		valid := kmsg.OffsetCommitRequestTopicPartition{Partition: 1, Timestamp: -1, LeaderEpoch: -1}
		c.compare(c.versioned(&kmsg.OffsetCommitRequest{
			Group: group, Generation: pick[int32](c, -1, -1, -1, 1), RetentionTimeMillis: -1,
			Topics: []kmsg.OffsetCommitRequestTopic{{Topic: name, TopicID: id, Partitions: []kmsg.OffsetCommitRequestTopicPartition{offset, valid}}},
		}))

		fetch := &kmsg.OffsetFetchRequest{Group: group, Groups: []kmsg.OffsetFetchRequestGroup{{Group: group, MemberEpoch: -1}, {Group: "none", MemberEpoch: -1}}}
		if c.versioned(fetch).GetVersion() < 2 || pick(c, false, true) {
			fetch.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: name, Partitions: []int32{0, 1, 7}}}
			fetch.Groups[0].Topics = []kmsg.OffsetFetchRequestGroupTopic{{Topic: name, TopicID: id, Partitions: []int32{0, 1, 7}}}
		}
		list := &kmsg.ListGroupsRequest{StatesFilter: pick(c, nil, []string{"empty"}, []string{"Stable"}), TypesFilter: pick(c, nil, []string{"Classic"}, []string{"share"})}
		c.compare(fetch, c.versioned(list), c.versioned(&kmsg.DescribeGroupsRequest{Groups: []string{"a", "b"}}))

		if c.random.IntN(3) == 0 {
			c.compare(c.versioned(&kmsg.DeleteGroupsRequest{Groups: []string{group, "none"}}))
		}
	}
}
