//go:build nightly

package readbucket

import (
	"context"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/integration/internal/clients"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/ledger"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// Consumers of each library wait at the end of their topics, while a real cluster rolls, compacts and
// expires segments, and moves its leaders.
func TestServeFollowsCluster(t *testing.T) {
	t.Parallel()
	store, endpoint := fixture.S3Store(t)
	o := readBucketOptions()
	o.Store = store
	maps.Copy(o.Broker, fixture.ClusterBroker)
	cluster := fixture.NewCluster(t, 2, o)
	b := watchBucket(cluster.Nodes[0], endpoint)
	b.Must(cluster.Up(b.Ctx))

	// A round writes each key once, and less than retention.bytes. So the brokers remove only the
	// records of earlier rounds, which the consumers already have.
	const keys = 10
	const round = keys * clients.Partitions
	b.create("compacted", clients.Partitions, "brokers=1,2", "config.segment.ms=1", "config.cleanup.policy=compact", "config.min.cleanable.dirty.ratio=0.001")
	b.create("expiring", clients.Partitions, "brokers=1,2", "config.segment.ms=1", "config.retention.bytes=32768")
	topics := ledgers{"compacted": ledger.New(clients.Partitions, keys), "expiring": ledger.New(clients.Partitions, 0)}
	b.awaitStored()
	s := startServers(t, b)

	g := s.startGroups(topics)
	for _, leader := range []int{1, 2} {
		for name := range topics {
			b.MustDo("lead", "topic="+name, fmt.Sprint("broker=", leader))
		}
		for range 4 {
			g.produce(round)
			g.awaitRecords()
		}

		for name := range topics {
			b.Eventually("the servers omit the removed records of "+name, func() (bool, error) {
				return s.count(name) < 4*round, nil
			})
		}
	}

	g.produce(round)
	g.awaitRecords()
	g.checkNoErrors()
	s.verify(s.addresses[0], "compacted", topics["compacted"])
}

// count returns the number of records that a new consumer gets of a topic whose start may be moving.
func (s *served) count(topic string) int {
	out, err := exec.CommandContext(s.Ctx, "kcat", "-b", s.addresses[0], "-C", "-t", topic, "-X", "auto.offset.reset=earliest", "-e", "-f", ".").Output()
	s.Must(err)
	return len(out)
}

// A consumer with a pattern receives the first records of a new partition and of a new topic.
func TestServeNewPartitionAndTopic(t *testing.T) {
	t.Parallel()
	b := newReadBucket(t)
	b.create("orders", 1)
	b.awaitStored()
	s := startServers(t, b)

	// By default, the consumer would look for new partitions only every five minutes.
	consumer := connect(t, s.addresses[0], kgo.ConsumeRegex(), kgo.ConsumeTopics(".*"), kgo.MetadataMinAge(time.Second), kgo.MetadataMaxAge(time.Second))
	expect := func(want ...string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(b.Ctx, wait.Timeout())
		defer cancel()

		var got []string
		for len(got) < len(want) {
			fetches := consumer.PollFetches(ctx)
			b.Must(fetches.Err())
			fetches.EachRecord(func(r *kgo.Record) { got = append(got, fmt.Sprintf("%s-%d@%d", r.Topic, r.Partition, r.Offset)) })
		}

		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Fatalf("got the records %q, want %q", got, want)
		}
	}
	b.send(b.producer(), "orders", 0, 1)
	expect("orders-0@0")

	added, err := kadm.NewClient(b.producer()).CreatePartitions(b.Ctx, 1, "orders")
	b.Must(err)
	b.Must(added.Error())
	b.topics["orders"]++
	b.create("payments", 1)

	producer := b.producer()
	b.send(producer, "payments", 0, 1)
	b.send(producer, "orders", 0, 2)
	expect("orders-0@1", "orders-1@0", "payments-0@0")
}

// A deleted topic disappears from running servers, can be served by its name, and returns after an
// attach.
func TestServeDeletedTopic(t *testing.T) {
	t.Parallel()
	b := newReadBucket(t)
	b.create("orders", 2)
	orders := ledger.New(2, 0)
	b.Must(orders.Write(b.Ctx, target(b.Bootstrap(), "orders"), true, 4, 1000))
	b.verify(b.Bootstrap(), "orders", orders) // waits for the markers
	b.awaitStored()
	s := startServers(t, b)
	s.verify(s.addresses[0], "orders", orders)

	b.MustDo("delete", "topic=orders")
	admin := s.admin()
	b.Eventually("the servers omit the deleted topic", func() (bool, error) {
		topics, err := admin.ListTopics(b.Ctx)
		return !topics.Has("orders"), err
	})

	byName := s.serve(t, t.TempDir(), "--listen", "127.0.0.1:0", "--topic", "orders")
	if got := s.verify(byName.Address, "orders", orders); got != 3000 {
		t.Errorf("the deleted topic has %d committed records, want 3000", got)
	}

	b.Tierfs("attach", "--config", b.Daemon.Config(), "--bootstrap-server", b.Bootstrap(), "--topic", "orders")
	b.Must(orders.Write(b.Ctx, target(b.Bootstrap(), "orders"), true, 3, 100))
	b.awaitCopy(s.addresses[0], "orders", orders)
	if got := s.verify(s.addresses[0], "orders", orders); got != 3200 {
		t.Errorf("the attached topic has %d committed records, want 3200", got)
	}
}
