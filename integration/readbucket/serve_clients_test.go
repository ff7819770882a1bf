//go:build nightly

package readbucket

import (
	"context"
	"regexp"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/integration/internal/clients"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// Each library lists the topics, seeks into a segment and into the tail, reads a batch above its
// fetch size, and gets an error as a producer.
func TestServeSeeks(t *testing.T) {
	t.Parallel()
	b := newReadBucket(t)
	b.create("empty", 1)
	b.create("orders", 1, "config.max.message.bytes=4000000", "config.segment.bytes=4000000")

	// Record i has 1000+i bytes, and is i seconds younger than the first one.
	var records []*kgo.Record
	for i := range 2000 {
		records = append(records, &kgo.Record{Topic: "orders", Value: make([]byte, 1000+i), Timestamp: b.first.Add(time.Duration(i) * time.Second)})
	}
	records[137].Value = make([]byte, 3000000)
	producer := connect(t, b.Bootstrap(), kgo.ProducerBatchMaxBytes(3500000), kgo.ProducerBatchCompression(kgo.NoCompression()))
	b.Must(producer.ProduceSync(b.Ctx, records[0]).FirstErr()) // a new leader may otherwise reorder the batches
	b.Must(producer.ProduceSync(b.Ctx, records[1:]...).FirstErr())
	b.awaitStored()
	s := startServers(t, b)

	// A producer that retries reports a timeout instead.
	want := regexp.MustCompile(`^empty orders\n137 3000000\n1990 2990\n(?is:.*(policy.?violation|cluster.?authorization))`)
	for _, library := range libraries() {
		t.Run(string(library), func(t *testing.T) {
			ctx, cancel := context.WithTimeout(b.Ctx, wait.Timeout())
			defer cancel()

			got, err := clients.Seek(ctx, clients.SeekOptions{
				Install: fixture.Install, Library: library, Bootstrap: s.addresses[1],
				Topic: "orders", Offset: 137, Time: records[1990].Timestamp.Add(-time.Millisecond),
			})
			if err != nil {
				t.Fatal(err)
			}
			if !want.MatchString(got) {
				t.Errorf("got %q, want %s", got, want)
			}
		})
	}
}

// The group of each library rebalances, and survives kills of its coordinator. The groups have no lag
// at each change, because they could otherwise repeat records, as with Kafka.
func TestServeGroups(t *testing.T) {
	t.Parallel()
	b := newReadBucket(t)
	topics := b.createWithLedgers("orders")
	b.write(topics, 800)
	b.awaitStored()
	s := startServers(t, b)

	g := s.startGroups(topics)
	g.awaitRecords()
	readMore := func(members int) {
		t.Helper()
		g.awaitBalanced(members)
		g.produce(80)
		g.awaitRecords()
		g.awaitBalanced(members)
	}
	g.awaitBalanced(1)

	t.Log("a second member joins")
	g.each((*clients.Consumers).AddMembers)
	readMore(2)
	g.checkNoErrors()

	t.Log("both members continue after a kill")
	s.Must(s.servers[0].Kill())
	s.startPeer(t, 0)
	readMore(2)

	t.Log("a new member resumes at the offsets that the killed server has acknowledged")
	g.each((*clients.Consumers).Stop)
	s.Must(s.servers[0].Kill())
	g.produce(80)
	s.startPeer(t, 0)
	g.each((*clients.Consumers).AddMembers)
	g.awaitRecords()
}

// No application sees an error while the store is unreachable for two minutes, whether its group waits
// at the end, resumes far behind it, or is new.
func TestServeOutage(t *testing.T) {
	t.Parallel()
	b := newReadBucket(t)
	waiting, behind, unread := b.createWithLedgers("waiting"), b.createWithLedgers("behind"), b.createWithLedgers("unread")
	b.write(waiting, 80)
	b.write(behind, 6000)
	b.write(unread, 80)
	b.awaitStored()
	s := startServers(t, b)

	var start kadm.Offsets
	for partition := range int32(clients.Partitions) {
		start.AddOffset("behind", partition, 0, -1)
	}
	for _, library := range libraries() {
		s.Must(s.admin().CommitAllOffsets(s.Ctx, groupName(library, "behind"), start))
	}
	atEnd := s.startGroups(waiting)
	atEnd.awaitRecords()

	s.Must(s.proxy.Set(s.Ctx, proxy.Refuse))
	atEnd.produce(80)

	// A new group cannot look its first offsets up. At each LEADER_NOT_AVAILABLE, every fetcher of KafkaJS
	// joins the group again, which can invalidate the commit of another server's fetcher.
	beginning := s.startGroups(unread)
	beginning.mayRepeat = clients.KafkaJS

	// kafka-go needs a partition's end before it fetches, and reports it if that lookup keeps failing.
	resuming := s.startGroups(behind)
	resuming.mayFail = clients.KafkaGo
	beginning.mayFail = resuming.mayFail

	all := []*groups{atEnd, resuming, beginning}
	for _, mode := range []proxy.Mode{proxy.Refuse, proxy.Hang, proxy.SlowDown} {
		s.Must(s.proxy.Set(s.Ctx, mode))
		time.Sleep(40 * time.Second) // the length of the outage is under test
	}

	// Kubernetes must neither restart a server nor take it out of service.
	s.checkPage(0, "/healthz", "ok")
	s.checkPage(0, "/readyz", "ready")
	s.checkPage(0, "/metrics", `serve_poll_age_seconds \d{3}`)
	for _, g := range all {
		for _, c := range g.all {
			if c.Report().Missing == 0 {
				t.Errorf("%s did not need the store", c.Library)
			}
		}
	}

	s.Must(s.proxy.Set(s.Ctx, proxy.Pass))
	for _, g := range all {
		g.awaitRecords()
		g.checkNoErrors()
	}
}
