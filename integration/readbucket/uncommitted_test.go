//go:build nightly

package readbucket

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/ledger"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// belowMinISR is a cluster whose partition orders-0 is on the first two of three brokers, and needs both.
type belowMinISR struct{ *fixture.Site }

// A leader below min.insync.replicas accepts records with acks=1 and seals segments, but commits
// nothing. No reader of the store gets those records, which a clean election then replaces.
func TestUncommittedSegments(t *testing.T) {
	t.Parallel()
	options := fixture.BackupOptions(rig.FS(t.TempDir()), "isr")
	options.Settings += fixture.PromptManifests
	c := fixture.NewCluster(t, 3, options)
	leader, follower, spare := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	leader.Must(c.Up(c.Ctx))
	b := belowMinISR{fixture.NewSite(spare, "isr")}
	c.MustDo("create", "topic=orders", "partitions=1", "brokers=1,2", "config.min.insync.replicas=2")
	b.Must(rig.Checkpointed(b.Ctx, leader.View()))

	// The high watermark stops inside a segment, of which only the backup can store the beginning.
	committed := b.produce("orders", "first", 2500, kgo.AllISRAcks())
	b.Must(follower.Broker.Stop())
	b.produce("orders", "discarded", 3500, kgo.LeaderAck())
	b.Must(b.Store.AwaitRecords(b.Ctx, b.ID, "orders", map[int32]int64{0: 2500}))
	evicted, err := leader.Daemon.Run(b.Ctx, "evict", "--all", leader.View())
	b.Must(err)
	if !strings.Contains(evicted.Stdout, "high watermark") {
		t.Errorf("evict does not name the high watermark: %+v", evicted)
	}

	server := startServer(t, exec.Command(fixture.Binary, "serve", "--from", b.Store.URL(), "--listen", "127.0.0.1:0", "--poll-interval", "100ms"), t.TempDir())
	following := b.consumer(server.Address, "orders")
	b.checkEnd(b.Bootstrap(), "orders", len(committed))
	b.checkEnd(server.Address, "orders", len(committed))
	sameRecords(t, "the broker", b.consume(b.consumer(b.Bootstrap(), "orders"), len(committed)), committed)
	sameRecords(t, "serve", b.consume(following, len(committed)), committed)
	sameRecords(t, "cat", b.cat(), committed)
	b.checkRecoveries(leader, committed)

	// The follower is an eligible leader replica, so its election is clean.
	b.Must(leader.Broker.Kill())
	b.Must(follower.Broker.Start(b.Ctx))
	b.Eventually("the follower leads", func() (bool, error) {
		topics, err := b.Admin.ListTopics(b.Ctx, "orders")
		return err == nil && topics["orders"].Partitions[0].Leader == 2, nil
	})
	b.Must(leader.Broker.Start(b.Ctx))
	c.AwaitInSync()
	later := b.produce("orders", "later", 2000, kgo.AllISRAcks())
	committed = append(committed, later...)
	b.Must(b.Store.AwaitRecords(b.Ctx, b.ID, "orders", map[int32]int64{0: int64(len(committed))}))

	sameRecords(t, "serve after the election", b.consume(following, len(later)), later)
	sameRecords(t, "cat after the election", b.cat(), committed)
	leader.Eventually("the sealed segments are uploaded", func() (bool, error) { return leader.Status().UploadLag == 0, nil })
}

// checkRecoveries compares the results of restore, seed and attach with the committed records.
func (b belowMinISR) checkRecoveries(leader *fixture.Node, committed []string) {
	restored := filepath.Join(b.T.TempDir(), "restored")
	b.T.Log(leader.Tierfs("restore", "--from", b.Store.URL(), "--volume", leader.Status().Volume, "--as", "rehearsal", "--create", restored))
	b.checkSegments("restore", restored, len(committed))

	b.T.Log(b.Tierfs("seed", "--topic", "orders", b.View()))
	b.checkSegments("seed", b.View(), len(committed))

	b.T.Log(b.Tierfs(b.AttachArgs(b.Store, "isr", "--topic", "orders", "--rename", "orders=copy", "--skip-groups",
		"--replication-factor", "1", "--topic-config", "min.insync.replicas=1")...))
	b.checkEnd(b.Bootstrap(), "copy", len(committed))
	sameRecords(b.T, "attach", b.consume(b.consumer(b.Bootstrap(), "copy"), len(committed)), committed)
}

// checkSegments requires that the last segment of a new replica begins within the committed offsets.
func (b belowMinISR) checkSegments(command, logDir string, end int) {
	logs, err := filepath.Glob(filepath.Join(logDir, "orders-0", "*.log"))
	b.Must(err)
	if len(logs) == 0 || filepath.Base(slices.Max(logs)) > fmt.Sprintf("%020d.log", end) {
		b.T.Errorf("%s has created %v, but only the offsets below %d are committed", command, logs, end)
	}
}

// produce returns the values of n new records of 1,000 bytes.
func (b belowMinISR) produce(topic, label string, n int, acks kgo.Acks) (values []string) {
	var records []*kgo.Record
	for i := range n {
		values = append(values, fmt.Sprintf("%-1000s", fmt.Sprint(label, " ", i)))
		records = append(records, kgo.StringRecord(values[i]))
	}
	producer := b.client(b.Bootstrap(), kgo.DefaultProduceTopic(topic), kgo.RequiredAcks(acks), kgo.DisableIdempotentWrite(),
		kgo.ProducerBatchMaxBytes(64<<10), kgo.ProducerBatchCompression(kgo.NoCompression()))
	b.Must(producer.ProduceSync(b.Ctx, records...).FirstErr())
	return values
}

func (b belowMinISR) consumer(servers, topic string) *kgo.Client {
	return b.client(servers, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
}

func (b belowMinISR) client(servers string, options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(strings.Split(servers, ",")...))...)
	b.Must(err)
	b.T.Cleanup(client.Close)
	return client
}

// consume returns the values of the next records, which are at least n.
func (b belowMinISR) consume(consumer *kgo.Client, n int) (values []string) {
	for len(values) < n {
		fetches := consumer.PollFetches(b.Ctx)
		b.Must(fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
	}
	return values
}

// checkEnd compares the high watermark that clients get.
func (b belowMinISR) checkEnd(servers, topic string, want int) {
	offsets, err := ledger.New(1, 0).Offsets(b.Ctx, target(servers, topic))
	b.Must(err)
	if got := offsets.End[0]; got != int64(want) {
		b.T.Errorf("%s ends at offset %d on %s; want %d", topic, got, servers, want)
	}
}

func (b belowMinISR) cat() (values []string) {
	for line := range strings.Lines(b.Tierfs("cat", "--from", b.Store.URL(), "orders")) {
		var r struct{ Value string }
		b.Must(json.Unmarshal([]byte(line), &r))
		values = append(values, r.Value)
	}
	return values
}
