//go:build nightly

package readbucket

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/integration/internal/clients"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/ledger"
)

// The manual's commands move a group to a read replica and back, and the group gets each record
// once.
func TestServeHandover(t *testing.T) {
	t.Parallel()
	b := newReadBucket(t)
	topics := b.createWithLedgers("orders", "payments")
	b.write(topics, 80)
	b.awaitStored()
	b.awaitCoordinator()

	// The server never polls by itself, so the saved offsets are ahead of it.
	cmd := b.command(context.Background(), "serve", "--listen", "127.0.0.1:0", "--poll-interval", "1h")
	replica := startServer(t, cmd, t.TempDir()).Address
	toReplica, toCluster := b.handoverScripts(replica)
	received := map[string]map[ledger.Position]string{"orders": {}, "payments": {}}

	b.write(topics, 80)
	b.consumeAsBilling(b.Bootstrap(), "orders", clients.Partitions, received)
	b.write(topics, 80)
	b.awaitStored()
	b.Eventually("the backup has the group", func() (bool, error) {
		return b.command(b.Ctx, "offsets", "--group", "billing", "--csv").Run() == nil, nil
	})
	toReplica()

	// The backfill ends without a commit for the last partition of payments.
	b.consumeAsBilling(replica, "orders", clients.Partitions, received)
	b.consumeAsBilling(replica, "payments", clients.Partitions-1, received)
	b.write(topics, 80)
	toCluster()

	for name, l := range topics {
		b.consumeAsBilling(b.Bootstrap(), name, clients.Partitions, received)
		if want := l.Checksums(); !maps.Equal(received[name], want) {
			t.Errorf("the group has %d records of %s, which differ from the ledger's %d", len(received[name]), name, len(want))
		}
	}
}

// handoverScripts returns functions that run the two shell blocks of the manual.
func (b *readBucket) handoverScripts(replica string) (toReplica, toCluster func()) {
	page, err := os.ReadFile("../../docs/reference/reading.md")
	b.Must(err)
	_, section, _ := strings.Cut(string(page), "### Move a group")
	blocks := regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(section, 2)

	dir := b.T.TempDir()
	quote := func(words ...string) string { return "'" + strings.Join(words, "' '") + "'" }
	local := strings.NewReplacer(
		"tierfs", quote(fixture.Binary), "kafka-consumer-groups.sh", quote(fixture.Install.Program(dir, groupTool).Args...),
		"--from s3://my-bucket/kafka", quote(b.from...), "127.0.0.1:9092", replica, "kafka-1:9092", b.Bootstrap(),
	)

	script := func(block string) func() {
		return func() {
			cmd := exec.CommandContext(b.Ctx, "bash", "-ec", local.Replace(block))
			cmd.Dir, cmd.Env = dir, b.env
			out, err := cmd.CombinedOutput()
			b.T.Logf("%s%s", block, out)
			b.Must(err)
		}
	}
	return script(blocks[0][1]), script(blocks[1][1])
}

// consumeAsBilling reads the first partitions of a topic from the group's offsets, or else from the
// beginning, to their ends. It commits the ends.
func (b *readBucket) consumeAsBilling(address, topic string, partitions int32, received map[string]map[ledger.Position]string) {
	admin := kadm.NewClient(connect(b.T, address))
	committed, err := admin.FetchOffsets(b.Ctx, "billing")
	b.Must(err)
	ends, err := admin.ListEndOffsets(b.Ctx, topic)
	b.Must(err)

	var reached kadm.Offsets
	for partition := range partitions {
		next, end := committed[topic][partition].At, ends[topic][partition]
		consumer := connect(b.T, address, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {partition: kgo.NewOffset().At(next)}}))

		for next < end.Offset {
			fetches := consumer.PollFetches(b.Ctx)
			b.Must(fetches.Err())
			for _, r := range fetches.Records() {
				at := ledger.Position{Partition: partition, Offset: r.Offset}
				if received[topic][at] != "" {
					b.T.Fatalf("%s has repeated %+v of %s", address, at, topic)
				}
				received[topic][at], next = fmt.Sprintf("%x", sha256.Sum256(r.Value)), r.Offset+1
			}
		}
		consumer.PauseFetchTopics(topic)
		reached.AddOffset(topic, partition, next, end.LeaderEpoch)
	}
	b.Must(admin.CommitAllOffsets(b.Ctx, "billing", reached))
}
