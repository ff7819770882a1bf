//go:build nightly

package recovery

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/time/rate"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

const (
	pipelineGroup      = "worker"
	pipelinePartitions = 3
)

// TestPipelineSkipsNothing kills three brokers under a worker that reads the topic "in", writes a
// result for each record to "out", and commits after the acknowledgement. After an attach, each input
// below the group's offset has its result.
func TestPipelineSkipsNothing(t *testing.T) {
	t.Parallel()
	store := fixture.FSStore(t)
	if !t.Run("disaster", func(t *testing.T) { losePipeline(t, store) }) {
		return
	}
	s := fixture.StartSite(t, fixture.BackupOptions(store, "new"), "new")
	report := s.Tierfs(s.AttachArgs(store, "lost", "--replication-factor", "1", s.View())...)
	t.Log(report)
	offsets, err := s.Admin.FetchOffsets(s.Ctx, pipelineGroup)
	s.Must(err)
	results := readValues(s, "out")
	for partition := range int32(pipelinePartitions) {
		o, _ := offsets.Lookup("in", partition)
		missing := 0
		for offset := range o.At {
			if !results[resultOf(partition, offset)] {
				missing++
			}
		}
		if o.At <= 0 || missing > 0 {
			t.Errorf("the worker resumes in-%d at offset %d, and %d earlier inputs have no result", partition, o.At, missing)
		}
	}
	if !strings.Contains(report, "restored the offsets of 1 group from the recovery point of") || strings.Contains(report, "skip") {
		t.Error("the report does not say that the offsets are those of a recovery point")
	}
}

func resultOf(partition int32, offset int64) string { return fmt.Sprint(partition, "/", offset) }

// losePipeline runs the pipeline, and kills all processes of its cluster.
func losePipeline(t *testing.T, store rig.Store) {
	o := fixture.BackupOptions(store, "lost")
	o.Broker["replica.high.watermark.checkpoint.interval.ms"] = "5000" // the default, by which the backup lags
	c := fixture.NewCluster(t, 3, o)
	c.Nodes[0].Must(c.Up(c.Ctx))
	s := fixture.NewSite(c.Nodes[0], "lost")
	s.Create("in", pipelinePartitions, 0, "replication=3")
	s.Create("out", pipelinePartitions, 0, "replication=3")

	ctx, cancel := context.WithCancel(s.Ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	source := pipelineClient(s)
	defer source.Close()
	worker := pipelineClient(s, kgo.ConsumerGroup(pipelineGroup), kgo.ConsumeTopics("in"), kgo.DisableAutoCommit())
	defer worker.Close()
	defer cancel() // before the clients are closed
	running.Go(func() {
		for n, pace := int32(0), rate.NewLimiter(30, 1); pace.Wait(ctx) == nil; n++ {
			source.Produce(ctx, &kgo.Record{Topic: "in", Partition: n % pipelinePartitions}, nil)
		}
	})
	running.Go(func() { work(ctx, worker) })

	s.Must(store.AwaitPoint(s.Ctx, s.ID, "offsets in all partitions", func(p *clusterstate.Point) bool {
		return len(p.State.Groups) == 1 && len(p.State.Groups[0].Offsets) == pipelinePartitions
	}))
	s.Eventually("one mount reads the cluster state for all", func() (bool, error) {
		followers := 0
		for _, f := range c.Nodes {
			if k := f.Status().Kafka; k.Writer != "" && k.RecoveryPoint != "" {
				followers++
			}
		}
		return followers == len(c.Nodes)-1, nil
	})
	// The cluster dies just after offsets were saved, when the backup does not have their results yet.
	since := time.Now()
	s.Must(store.AwaitState(s.Ctx, s.ID, "newer offsets", func(state *clusterstate.State) bool { return state.Captured.After(since) }))
	s.Must(c.Kill())
}

func pipelineClient(s *fixture.Site, more ...kgo.Opt) *kgo.Client {
	s.T.Helper()
	options := append([]kgo.Opt{kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.FetchMaxWait(100 * time.Millisecond)}, s.Options...)
	client, err := kgo.NewClient(append(options, more...)...)
	s.Must(err)
	return client
}

// work processes records until ctx ends, or until a result is not acknowledged.
func work(ctx context.Context, client *kgo.Client) {
	for ctx.Err() == nil {
		inputs := client.PollFetches(ctx).Records()
		var results []*kgo.Record
		for _, r := range inputs {
			results = append(results, &kgo.Record{Topic: "out", Partition: (r.Partition + 1) % pipelinePartitions, Value: []byte(resultOf(r.Partition, r.Offset))})
		}
		if client.ProduceSync(ctx, results...).FirstErr() != nil {
			return
		}
		_ = client.CommitRecords(ctx, inputs...) // the next commit makes up for a failed one
	}
}

// readValues returns the values in a topic from which no record was removed.
func readValues(s *fixture.Site, topic string) map[string]bool {
	s.T.Helper()
	left := sumOfEnds(s, topic)
	client := pipelineClient(s, kgo.ConsumeTopics(topic))
	defer client.Close()
	ctx, cancel := context.WithTimeout(s.Ctx, wait.Timeout())
	defer cancel()
	results := map[string]bool{}
	for left > 0 {
		fetches := client.PollFetches(ctx)
		s.Must(fetches.Err())
		for _, r := range fetches.Records() {
			results[string(r.Value)] = true
			left--
		}
	}
	return results
}
