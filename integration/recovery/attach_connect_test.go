//go:build nightly

package recovery

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/time/rate"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/testutil/child"
)

const (
	connectDisasters = 5
	connectData      = "lines"
	connectOffsets   = "positions" // only its keys show what it is
)

const workerProperties = `bootstrap.servers=%s
listeners=%s
group.id=workers
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
plugin.discovery=service_load
offset.flush.interval.ms=100
offset.storage.topic=` + connectOffsets + `
config.storage.topic=worker-configs
config.storage.replication.factor=1
status.storage.topic=worker-status
status.storage.replication.factor=1
status.storage.partitions=1
`

// connectTrial is a file that Kafka Connect copies to a topic, and the store of its clusters.
type connectTrial struct {
	store rig.Store
	file  *os.File
	lines int // in the file, which has their numbers
}

// TestConnectSkipsNothing kills the two brokers of a source connector under load, and attaches the
// topics to a new cluster, five times in a row. In the end, the topic has each line of the file.
func TestConnectSkipsNothing(t *testing.T) {
	t.Parallel()
	file, err := os.Create(filepath.Join(t.TempDir(), "lines.txt"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	trial := &connectTrial{store: fixture.FSStore(t), file: file}
	for n := range connectDisasters {
		if !t.Run(streamsCluster(n), func(t *testing.T) { trial.lose(trial.start(t, n)) }) {
			return
		}
	}
	_, s := trial.start(t, connectDisasters)
	s.Must(trial.appendLine())
	var copied map[string]bool
	s.Eventually("the connector has copied the last line", func() (bool, error) {
		copied = readValues(s, connectData)
		return copied[fmt.Sprint(trial.lines)], nil
	})
	t.Logf("%d lines, and %d records", trial.lines, sumOfEnds(s, connectData))
	if len(copied) != trial.lines {
		t.Errorf("the topic has %d of %d lines", len(copied), trial.lines)
	}
}

func (trial *connectTrial) appendLine() error {
	trial.lines++
	_, err := fmt.Fprintln(trial.file, trial.lines)
	return err
}

// start starts the n-th cluster with the topics of its predecessor, and then the worker.
func (trial *connectTrial) start(t *testing.T, n int) (*fixture.Cluster, *fixture.Site) {
	c := fixture.NewCluster(t, 2, fixture.BackupOptions(trial.store, streamsCluster(n)))
	c.Nodes[0].Must(c.Up(c.Ctx))
	s := fixture.NewSite(c.Nodes[0], streamsCluster(n))
	if n == 0 {
		s.Create(connectData, 1, 0, "brokers=1")
		s.Create(connectOffsets, 1, 1, "brokers=2")
		createConnector(s, startWorker(s), trial.file.Name())
		return c, s
	}
	args := s.AttachArgs(trial.store, streamsCluster(n-1), c.Nodes[0].View(), c.Nodes[1].View())
	if n == 2 {
		args = append(args, "--at", "latest")
	}
	t.Log(s.Tierfs(args...))
	startWorker(s)
	return c, s
}

// startWorker starts a distributed worker, and returns the URL of its REST API.
func startWorker(s *fixture.Site) string {
	dir := s.T.TempDir()
	ports, err := child.FreePorts(1)
	s.Must(err)
	url := fmt.Sprint("http://127.0.0.1:", ports[0])
	properties := filepath.Join(dir, "worker.properties")
	s.Must(os.WriteFile(properties, fmt.Appendf(nil, workerProperties, s.Bootstrap(), url), 0o600))
	output, err := child.NewOutput(filepath.Join(dir, "log"))
	s.Must(err)
	previous, err := fixture.Install.Previous() // the version of the file connector in pom.xml
	s.Must(err)
	cmd := previous.Program(dir, "org.apache.kafka.connect.cli.ConnectDistributed")
	cmd.Args = append(cmd.Args, properties)
	cmd.Stdout, cmd.Stderr = output, output
	worker, err := child.Start(cmd)
	s.Must(err)
	s.T.Cleanup(func() {
		s.Must(worker.Kill())
		if s.T.Failed() {
			s.T.Log(output.Tail(40))
		}
		s.Must(output.Close())
	})
	return url
}

func createConnector(s *fixture.Site, worker, file string) {
	config := fmt.Sprintf(`{"connector.class": "FileStreamSource", "topic": %q, "file": %q}`, connectData, file)
	s.Eventually("the worker has accepted the connector", func() (bool, error) {
		request, err := http.NewRequestWithContext(s.Ctx, http.MethodPut, worker+"/connectors/file/config", strings.NewReader(config))
		s.Must(err)
		request.Header.Set("Content-Type", "application/json")
		request.Close = true
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return false, nil // the worker is starting
		}
		defer response.Body.Close()
		if response.StatusCode == http.StatusBadRequest {
			why, _ := io.ReadAll(response.Body)
			return false, fmt.Errorf("the worker refuses the connector: %s", why)
		}
		return response.StatusCode < http.StatusMultipleChoices, nil
	})
}

// lose appends lines, and kills the cluster when the backup of the offsets is ahead of that of the lines.
func (trial *connectTrial) lose(c *fixture.Cluster, s *fixture.Site) {
	began := time.Now()
	inherited := sumOfEnds(s, connectOffsets)
	ctx, cancel := context.WithCancel(s.Ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() {
		for pace := rate.NewLimiter(50, 1); pace.Wait(ctx) == nil; {
			if err := trial.appendLine(); err != nil {
				s.T.Error(err)
				return
			}
		}
	})
	s.Must(s.Store.AwaitPoint(s.Ctx, s.ID, "progress of the connector", func(p *clusterstate.Point) bool {
		topic := p.State.TopicNamed(connectOffsets)
		if topic == nil {
			return false
		}
		l, _ := p.Log(topic.ID, 0)
		return l.End > inherited && p.State.Captured.After(began)
	}))
	topics, err := s.Admin.ListTopics(s.Ctx, connectData)
	s.Must(err)
	leader := topics[connectData].Partitions[0].Leader
	late := c.Nodes[leader-1]
	late.Tierfs("pause", late.View())
	s.Must(s.Store.AwaitRecords(s.Ctx, s.ID, connectOffsets, map[int32]int64{0: sumOfEnds(s, connectOffsets) + 2}))
	s.Must(c.Kill())
}

// A deleted topic holds the recovery point back, and the log cleaner rewrites the progress topic
// beyond it.
func TestProgressTopicFromHistory(t *testing.T) {
	t.Parallel()
	store := fixture.FSStore(t)
	o := fixture.BackupOptions(store, "own")
	o.Settings += fixture.PromptManifests
	s := fixture.StartSite(t, o, "own")
	s.Write("data", s.Create("data", 1, 0), false, 60)
	progress := s.Create("progress", 1, mishapKeys, lateUnlink)
	s.Write("progress", progress, false, 300)
	then := progress.Fork(s.Offsets("progress", progress).End)
	since := time.Now()
	s.Must(store.AwaitPoint(s.Ctx, s.ID, "all records", func(p *clusterstate.Point) bool { return p.State.Captured.After(since) }))
	s.DeleteTopic("data")
	s.Write("progress", progress, false, mishapRecords)
	awaitCleaned(s.Node, "progress", slices.Max(basesOf(s.Node, "progress")))

	args := s.AttachArgs(store, "own", "--topic", "data", "--topic", "progress", "--progress-topic", "progress", "--rename", "progress=earlier")
	args = append(args, "--topic-config", "min.compaction.lag.ms=86400000") // the cleaner must leave the copy alone
	s.Eventually("the store has the cleaned log", func() (bool, error) {
		plan, err := s.Daemon.Do(s.Ctx, append(args, "--generate")...)
		if err != nil && strings.Contains(err.Error(), "although the backup has had later records") {
			t.Log("the cleaner was faster than the backup, so the log has a gap until its output is uploaded")
			return false, nil
		}
		return strings.Contains(plan, "from_history"), err
	})
	t.Log(s.Tierfs(append(args, s.View())...))
	if n := s.Matches("earlier", then); n != 300 {
		t.Errorf("the attached topic has %d records", n)
	}
}
