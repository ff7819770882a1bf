//go:build nightly

package cluster

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/ledger"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// realignSite has one topic for each event that makes replicas diverge. Broker 1 leads them,
// and broker 3 diverges. Only "timed" has no spare broker.
type realignSite struct {
	*fixture.Site
	cluster *fixture.Cluster
	orders  string // the file of crash points
	topics  map[string]*ledger.Ledger
}

var realignReplicas = map[string][]int32{"emptied": {1, 3}, "trimmed": {1, 3}, "timed": {1, 3, 2}}

// TestRealign runs `tierfs realign` under transactional producers, and kills it once.
func TestRealign(t *testing.T) {
	t.Parallel()
	s := newRealignSite(t)
	s.diverge()
	s.Eventually("the preview has all partitions", func() (bool, error) {
		out := s.Tierfs(s.args()...)
		return strings.Count(out, "temporary replica on broker 2") == 2 && strings.Contains(out, "only 2 replicas stay in sync"), nil
	})
	s.Eventually("the status suggests the command", func() (bool, error) {
		return strings.Contains(s.Tierfs("status", s.View()), "tierfs realign"), nil
	})
	t.Logf("the ratio is %.2f\n%s", s.Metric("tierfs_sharing_ratio"), s.Tierfs(s.args()...))

	s.moveLeaderAsAdvised()

	stop := s.produce()
	s.killCommand()
	s.runWithCordonedLeader()
	r, err := s.cluster.Nodes[1].Daemon.Run(s.Ctx, s.args("--yes")...)
	t.Log(r.Stderr, r.Stdout)
	s.Must(err)
	s.Must(stop())
	if r.Code != 0 || strings.Contains(s.Tierfs("status", "--from", s.Store.URL()), "has not finished") {
		t.Fatalf("the exit status is %d, or the work is unfinished", r.Code)
	}
	for name, l := range s.topics {
		s.Write(name, l, true, 900)
	}
	s.checkAligned()
	for name := range s.topics {
		s.checkRecords(name)
	}
	s.seedAfterAttach()
}

func newRealignSite(t *testing.T) *realignSite {
	s := &realignSite{orders: filepath.Join(t.TempDir(), "orders"), topics: map[string]*ledger.Ledger{}}
	o := fixture.BackupOptions(fixture.FSStore(t), "realign")
	o.Store.Identity = fixture.NewIdentity(t).File
	o.Store.Env = append(o.Store.Env, "TIERFS_CRASHPOINTS="+s.orders, "TIERFS_ENCRYPTION_IDENTITY_FILE="+o.Store.Identity)
	o.Settings += "history = \"1 h\"\nkeep_deleted = \"10 s\"\n" + fixture.PromptManifests + "interval = \"2 s\"\n[kafka]\n" + longTimeout + "\n"
	o.Broker["transaction.state.log.replication.factor"] = "3"
	o.Broker["replica.lag.time.max.ms"] = "30000"
	s.cluster = fixture.NewCluster(t, 3, o)
	first := s.cluster.Nodes[0]
	first.Must(s.cluster.Up(first.Ctx))
	s.Site = fixture.NewSite(first, "realign")
	s.topics["emptied"] = s.Create("emptied", 1, 0, "brokers=1,3")
	s.topics["trimmed"] = s.Create("trimmed", 1, 0, "brokers=1,3")
	// The old directory of this topic still exists when the new one is seeded.
	s.topics["timed"] = s.Create("timed", 1, 0, "brokers=1,3,2", "config.file.delete.delay.ms=10000")
	for name, l := range s.topics {
		s.Write(name, l, true, 300)
		s.BackedUp(name, l)
	}
	s.Tierfs("upgrade", s.View()) // a new daemon finds its peers at once
	return s
}

func (s *realignSite) args(more ...string) []string {
	return append([]string{"realign", "--from", s.Store.URL(), "--bootstrap-server", s.Bootstrap()}, more...)
}

// alter changes a setting, and waits until a broker reports it.
func (s *realignSite) alter(topic, key, value string) {
	s.MustDo("alter", "topic="+topic, "config."+key+"="+value)
	s.Eventually("the setting has changed", func() (bool, error) { return s.Setting(topic, key) == value, nil })
}

// diverge causes the three events. A running follower may or may not roll when retention empties its
// leader, so the follower is down for that event too.
func (s *realignSite) diverge() {
	follower := s.cluster.Nodes[2]
	s.Must(follower.Broker.Stop())

	s.alter("emptied", "retention.ms", "1")
	s.Eventually("retention has emptied the topic", func() (bool, error) { return baseOffsets(s.Node, "emptied")[0] > 0, nil })
	s.alter("emptied", "retention.ms", "-1")

	s.Write("trimmed", s.topics["trimmed"], true, 120)
	var trim kadm.Offsets
	trim.AddOffset("trimmed", 0, s.Offsets("trimmed", s.topics["trimmed"]).End[0], -1)
	s.Write("trimmed", s.topics["trimmed"], true, 60)
	trimmed, err := s.Admin.DeleteRecords(s.Ctx, trim)
	s.Must(err)
	s.Must(trimmed.Error())

	s.alter("timed", "segment.ms", "1000")
	s.Eventually("the leader has rolled by time", func() (bool, error) {
		err := s.topics["timed"].Write(s.Ctx, s.Topic("timed"), true, 1, 1)
		return len(baseOffsets(s.Node, "timed")) > 1, err
	})
	s.alter("timed", "segment.ms", "604800000")

	s.Write("emptied", s.topics["emptied"], true, 60)
	s.Must(follower.Broker.Start(s.Ctx))
	s.cluster.AwaitInSync()
	for name, l := range s.topics {
		s.alter(name, "min.insync.replicas", "2")
		s.Write(name, l, true, 2700)
		s.T.Logf("%s: the leader has %v, and the follower %v", name, baseOffsets(s.Node, name), baseOffsets(follower, name))
	}
	s.cluster.Evict()
}

// produce runs a transactional producer for each topic. stop returns the first failure.
func (s *realignSite) produce() (stop func() error) {
	ctx, cancel := context.WithCancel(s.Ctx)
	var producers errgroup.Group
	stop = func() error {
		cancel()
		return producers.Wait()
	}
	s.T.Cleanup(func() { _ = stop() })
	for name, l := range s.topics {
		p, err := l.Producer(s.Topic(name), true)
		s.Must(err)
		producers.Go(func() (err error) {
			defer p.Close()
			pace := rate.NewLimiter(2, 1) // rounds per second
			for round := 0; err == nil && pace.Wait(ctx) == nil; round++ {
				err = p.Round(s.Ctx, round, 10)
			}
			return err
		})
	}
	return stop
}

// moveLeaderAsAdvised makes the diverged replica a leader, and runs the commands of the preview.
func (s *realignSite) moveLeaderAsAdvised() {
	dir := s.T.TempDir()
	for name, class := range map[string]string{
		"reassign-partitions": "reassign.ReassignPartitionsCommand", "leader-election": "LeaderElectionCommand",
	} {
		s.Must(os.WriteFile(filepath.Join(dir, "kafka-"+name+".sh"), fixture.Install.Script("org.apache.kafka.tools."+class), 0o755))
	}
	s.MustDo("lead", "topic=timed", "broker=3")

	var advice string
	s.Eventually("the preview says that the leader differs", func() (found bool, _ error) {
		_, advice, found = strings.Cut(s.Tierfs(s.args("--topic", "timed")...), "make broker 1 the leader first:")
		return found, nil
	})
	for _, command := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(advice, -1) {
		s.T.Logf("$ %s\n%s", command[1], fixture.RunIn(s.T, dir, "PATH=$PWD:$PATH\n"+command[1]))
	}
	s.Eventually("only broker 3 is replaced", func() (bool, error) {
		return strings.Contains(strings.Join(strings.Fields(s.Tierfs(s.args("--topic", "timed")...)), " "), " - 1 3 replace"), nil
	})
}

// runWithCordonedLeader runs the command while "trimmed" has its spare replica. Kafka then rejects
// all assignments, because each names broker 1.
func (s *realignSite) runWithCordonedLeader() {
	s.Cordon(1, s.View(), true)
	r, err := s.Daemon.Run(s.Ctx, s.args("--yes")...)
	s.T.Log(r.Stderr, r.Stdout)
	s.Must(err)
	leftOut := strings.Count(r.Stdout, "left out: the log directories of broker 1 are cordoned")
	if r.Code != 1 || leftOut != 2 || !strings.Contains(r.Stderr, "replicas [1 3]: Kafka rejects the assignment") {
		s.T.Errorf("the exit status is %d, and %d partitions are left out", r.Code, leftOut)
	}

	// The spare replica is not part of the saved replication factor.
	since := time.Now()
	s.Must(s.Store.AwaitPoint(s.Ctx, s.ID, "the current state", func(p *clusterstate.Point) bool {
		if n := p.State.TopicNamed("trimmed").Replicas; n != 2 {
			s.T.Errorf("the saved replication factor is %d", n)
		}
		return p.State.Captured.After(since)
	}))

	s.Cordon(1, s.View(), false)
	s.Eventually("the controller accepts broker 1 again", func() (bool, error) {
		unchanged := kadm.AlterPartitionAssignmentsReq{"emptied": {0: realignReplicas["emptied"]}}
		responses, err := s.Admin.AlterPartitionAssignments(s.Ctx, unchanged)
		return responses.Error() == nil, err
	})
}

// killCommand sends SIGKILL to the command while the spare broker seeds its replica.
func (s *realignSite) killCommand() {
	s.Must(os.WriteFile(s.orders, []byte("hold plant:make\n"), 0o600))
	ctx, kill := context.WithTimeout(s.Ctx, wait.Timeout())
	defer kill()
	var command errgroup.Group
	command.Go(func() error {
		defer kill()
		_, err := s.Daemon.Do(ctx, s.args("--yes", "--topic", "trimmed")...)
		return err
	})
	spare := s.cluster.Nodes[1].Daemon
	err := spare.Log().Await(ctx, spare.Process(), 0, "holding at plant:make")
	kill()
	s.T.Log(command.Wait())
	s.Must(os.Remove(s.orders))
	s.Must(err)
	if out := s.Tierfs("status", "--from", s.Store.URL()); !strings.Contains(strings.Join(strings.Fields(out), " "), "trimmed-0 had [1 3]") {
		s.T.Errorf("the status is\n%s", out)
	}
}

func (s *realignSite) checkAligned() {
	topics, err := s.Admin.ListTopics(s.Ctx)
	s.Must(err)
	for name, replicas := range realignReplicas {
		if p := topics[name].Partitions[0]; p.Leader != 1 || !slices.Equal(p.Replicas, replicas) {
			s.T.Errorf("%s ends as %+v", name, p)
		}
		s.BackedUp(name, s.topics[name])
		for _, id := range replicas {
			if got, want := baseOffsets(s.cluster.Nodes[id-1], name), baseOffsets(s.Node, name); !slices.Equal(got, want) {
				s.T.Fatalf("%s has the segments %v on broker %d, and %v on its leader", name, got, id, want)
			}
		}
	}
	s.cluster.Evict()
	s.EventuallyAfter(time.Minute, "the store keeps one copy", func() (bool, error) { return s.Metric("tierfs_sharing_ratio") == 1, nil })
	if out := s.Tierfs(s.args()...); out != "No partition has diverged.\n" {
		s.T.Errorf("the preview is\n%s", out)
	}
}

// checkRecords compares the history and each replica with the ledger.
func (s *realignSite) checkRecords(name string) {
	got := map[ledger.Position]string{}
	for line := range strings.Lines(s.Tierfs("cat", "--from", s.Store.URL(), "--include-removed", name)) {
		var r struct {
			ledger.Position
			Value []byte `json:"value_base64"`
		}
		s.Must(json.Unmarshal([]byte(line), &r))
		got[r.Position] = fmt.Sprintf("%x", sha256.Sum256(r.Value))
	}
	if want := s.topics[name].Checksums(); !maps.Equal(got, want) {
		s.T.Errorf("the %d records in the history of %s are not the ledger's %d", len(got), name, len(want))
	}
	for _, id := range realignReplicas[name] {
		s.MustDo("lead", "topic="+name, fmt.Sprint("broker=", id))
		s.Matches(name, s.topics[name])
	}
}

// seedAfterAttach adds replicas to a topic as soon as a manifest has it. The first one is added while
// the segments that the attach has written are not uploaded.
func (s *realignSite) seedAfterAttach() {
	s.Must(os.WriteFile(s.orders, []byte("hold upload:intent\n"), 0o600))
	s.Tierfs(s.AttachArgs(s.Store, "realign", "--topic", "timed", "--rename", "timed=copy", "--replication-factor", "1",
		"--topic-config", "min.insync.replicas=1")...)
	nodes := slices.Clone(s.cluster.Nodes)
	slices.SortFunc(nodes, func(a, b *fixture.Node) int { return len(baseOffsets(b, "copy")) - len(baseOffsets(a, "copy")) })
	want := baseOffsets(nodes[0], "copy")
	brokers := fmt.Sprint("brokers=", s.cluster.ID(nodes[0]))
	add := func(f *fixture.Node, seededEnd string) {
		s.Eventually("a manifest has the topic", func() (bool, error) {
			r, err := f.Daemon.Run(s.Ctx, "seed", "--dry-run", f.View(), "copy-0")
			return r.Code == 0 && strings.Contains(r.Stdout, seededEnd), err
		})
		before := f.Metric("tierfs_new_replicas_total", "reason", "")
		brokers += fmt.Sprint(",", s.cluster.ID(f))
		s.MustDo("reassign", "topic=copy", brokers)
		s.cluster.AwaitInSync()
		if f.Metric("tierfs_new_replicas_total", "reason", "") == before {
			s.T.Errorf("the replica is not seeded:\n%s", f.Tierfs("status", f.View()))
		}
	}
	add(nodes[1], "")
	s.Must(os.Remove(s.orders))
	add(nodes[2], fmt.Sprint(want[len(want)-1]))
	if got := baseOffsets(nodes[2], "copy"); !slices.Equal(got, want) {
		s.T.Errorf("the new replica has the segments %v, and its leader %v", got, want)
	}
	s.MustDo("lead", "topic=copy", fmt.Sprint("broker=", s.cluster.ID(nodes[1])))
	s.Attached("copy", s.topics["timed"], 0)
}

// baseOffsets returns those of the segments of a topic's first partition, in ascending order.
func baseOffsets(f *fixture.Node, topic string) (offsets []uint64) {
	f.T.Helper()
	paths, err := filepath.Glob(filepath.Join(f.View(), topic+"-0", "*.log"))
	f.Must(err)
	for _, path := range paths {
		offset, _, _ := segment.ParseBaseOffset(filepath.Base(path))
		offsets = append(offsets, offset)
	}
	return offsets
}
