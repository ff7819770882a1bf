//go:build nightly

package recovery

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/time/rate"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/testutil/child"
)

const (
	streamsApplication = "counter"
	streamsRepartition = streamsApplication + "-digits-repartition"
	streamsDisasters   = 5
)

// streamsTrial is the application of testdata/Counter.java, and the store of its clusters.
type streamsTrial struct {
	store   rig.Store
	classes string
	logf    func(string, ...any) // that of the whole test, whose last check concerns all reports
	rewound int                  // how often attach has brought purged records of the repartition topic back
}

// TestStreamsSkipsNothing kills the three brokers of a Kafka Streams application under load, and
// attaches the topics to a new cluster, five times in a row. In the end, each input has its result.
func TestStreamsSkipsNothing(t *testing.T) {
	t.Parallel()
	trial := &streamsTrial{store: fixture.FSStore(t), classes: t.TempDir(), logf: t.Logf}
	if err := fixture.Install.Compile(t.Context(), trial.classes, "testdata/Counter.java"); err != nil {
		t.Fatal(err)
	}
	for n := range streamsDisasters {
		if !t.Run(streamsCluster(n), func(t *testing.T) { trial.lose(trial.start(t, n)) }) {
			return
		}
	}
	_, s, _ := trial.start(t, streamsDisasters)
	s.Eventually("the application has processed all records", func() (bool, error) {
		return lag(s, "in") == 0 && lag(s, streamsRepartition) == 0, nil
	})
	checkCounts(s)
	if trial.rewound == 0 {
		t.Error("no restored offset was below the log start offset of the repartition topic")
	}
}

func streamsCluster(n int) string { return fmt.Sprint("cluster-", n) }

// start starts the n-th cluster with the topics of its predecessor, and then the application.
func (trial *streamsTrial) start(t *testing.T, n int) (*fixture.Cluster, *fixture.Site, *child.Process) {
	o := fixture.BackupOptions(trial.store, streamsCluster(n))
	o.Broker["replica.high.watermark.checkpoint.interval.ms"] = "2500" // the backup lags behind the purges
	c := fixture.NewCluster(t, 3, o)
	c.Nodes[0].Must(c.Up(c.Ctx))
	s := fixture.NewSite(c.Nodes[0], streamsCluster(n))
	if n == 0 {
		s.Create("in", pipelinePartitions, 0, "replication=3")
		s.Create("out", pipelinePartitions, 0, "replication=3")
	} else {
		report := s.Tierfs(s.AttachArgs(trial.store, streamsCluster(n-1), c.Nodes[0].View(), c.Nodes[1].View(), c.Nodes[2].View())...)
		trial.logf("%s", report)
		if strings.Contains(report, "skip") {
			t.Error("the report says that records are skipped")
		}
		trial.rewound += strings.Count(report, streamsRepartition+": the log begins at the restored offset")
	}

	dir := t.TempDir()
	output, err := child.NewOutput(filepath.Join(dir, "log"))
	s.Must(err)
	cmd := fixture.Install.Program(trial.classes, "Counter")
	cmd.Args = append(cmd.Args, streamsApplication, s.Bootstrap(), filepath.Join(dir, "state"))
	cmd.Stdout, cmd.Stderr = output, output
	application, err := child.Start(cmd)
	s.Must(err)
	t.Cleanup(func() {
		s.Must(application.Kill())
		if t.Failed() {
			t.Log(output.Tail(40))
		}
		s.Must(output.Close())
	})
	return c, s, application
}

// lose produces inputs, and kills the cluster once a recovery would keep some of their results.
func (trial *streamsTrial) lose(c *fixture.Cluster, s *fixture.Site, application *child.Process) {
	inherited := sumOfEnds(s, "in")
	ctx, cancel := context.WithCancel(s.Ctx)
	source := pipelineClient(s)
	var running sync.WaitGroup
	defer running.Wait()
	defer source.Close()
	defer cancel()
	running.Go(func() {
		for n, pace := 0, rate.NewLimiter(30, 1); pace.Wait(ctx) == nil; n++ {
			source.Produce(ctx, &kgo.Record{Topic: "in", Partition: int32(n % pipelinePartitions), Value: fmt.Append(nil, s.ID, "/", n)}, nil)
		}
	})
	s.Must(s.Store.AwaitPoint(s.Ctx, s.ID, "progress in both stages", func(p *clusterstate.Point) bool {
		return !application.Running() || min(sumOfOffsets(p, "in"), sumOfOffsets(p, streamsRepartition)) > inherited
	}))
	if !application.Running() {
		s.T.Fatal("the application has ended: ", application.Err())
	}
	s.Must(c.Kill())
}

func sumOfEnds(s *fixture.Site, topic string) (sum int64) {
	s.T.Helper()
	ends, err := s.Admin.ListEndOffsets(s.Ctx, topic)
	s.Must(err)
	s.Must(ends.Error())
	for _, end := range ends[topic] {
		sum += end.Offset
	}
	return sum
}

// sumOfOffsets returns the number of a topic's records that were consumed at a point.
func sumOfOffsets(p *clusterstate.Point, name string) (sum int64) {
	topic := p.State.TopicNamed(name)
	if topic == nil {
		return 0
	}
	for _, group := range p.State.TopicGroups(topic.ID) {
		for _, o := range group.Offsets {
			sum += o.Offset
		}
	}
	return sum
}

// lag returns the number of a topic's records that the application has not committed.
func lag(s *fixture.Site, topic string) int64 {
	s.T.Helper()
	offsets, err := s.Admin.FetchOffsets(s.Ctx, streamsApplication)
	s.Must(err)
	lag := sumOfEnds(s, topic)
	for _, o := range offsets[topic] {
		lag -= o.At
	}
	return lag
}

// checkCounts checks that each input has a result, and that the state store has counted it.
func checkCounts(s *fixture.Site) {
	processed := map[string]bool{}
	counts := map[byte]int{}
	for result := range readValues(s, "out") {
		var count int
		var input string
		_, err := fmt.Sscan(result, &count, &input)
		s.Must(err)
		processed[input] = true
		counts[input[len(input)-1]] = max(counts[input[len(input)-1]], count)
	}
	inputs := readValues(s, "in")
	var skipped []string
	for input := range inputs {
		counts[input[len(input)-1]]--
		if !processed[input] {
			skipped = append(skipped, input)
		}
	}
	s.T.Logf("%d inputs, and %d results", len(inputs), sumOfEnds(s, "out"))
	if len(skipped) > 0 {
		s.T.Errorf("%d inputs have no result, such as %s", len(skipped), skipped[0])
	}
	for digit, surplus := range counts {
		if surplus < 0 {
			s.T.Errorf("the count of the digit %c is too low by %d", digit, -surplus)
		}
	}
}
