//go:build nightly

package cluster

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// seedSite is a cluster whose first broker has the evicted topics "one" and "many". Each scenario
// begins and ends without a replica of them on the second broker.
type seedSite struct {
	*fixture.Cluster
	source, target *fixture.Node
	options        rig.Options
	admin          *kadm.Client
	proxy          *proxy.Proxy
	orders         string                       // the file of crash points
	logs           map[string]map[string][]byte // the leader's segments, by partition
}

const (
	manyPartitions = 4
	longTimeout    = `auto_seed_timeout = "1 m"`
)

func newSeedSite(t *testing.T, version string) *seedSite {
	s := &seedSite{orders: filepath.Join(t.TempDir(), "orders"), logs: map[string]map[string][]byte{}}
	s.options = rig.Options{
		Broker:   fixture.ClusterBroker,
		Settings: fixture.ClusterSettings + fixture.PromptManifests + "[kafka]\nbootstrap_servers = \"SERVERS\"\n" + longTimeout + "\n",
	}
	s.options.Store, s.proxy = fixture.FaultyStore(t)
	s.options.Store.Env = append(s.options.Store.Env, "TIERFS_CRASHPOINTS="+s.orders)
	var err error
	switch version {
	case "3.9":
		s.options.Install, err = fixture.Install.Previous()
	case "ZooKeeper":
		s.options.Install, err = fixture.Install.WithZooKeeper()
	}
	if err != nil {
		t.Fatal(err)
	}
	s.Cluster = fixture.NewCluster(t, 2, s.options)
	s = s.in(t)
	for _, f := range s.Nodes {
		f.ReplaceSetting("SERVERS", s.servers())
	}
	s.source.Must(s.Up(s.Ctx))
	s.admin = fixture.NewSite(s.source, "").Admin
	s.fill("one", 1, 2000)
	s.fill("many", manyPartitions, 1300*manyPartitions)
	s.store("one", "many")
	return s
}

func (s *seedSite) in(t *testing.T) *seedSite {
	sub := *s
	sub.Cluster = s.In(t)
	sub.source = sub.Nodes[0]
	sub.target = sub.Nodes[1]
	return &sub
}

// servers names the second broker first, which therefore has to skip itself while it starts.
func (s *seedSite) servers() string {
	return s.target.Broker.Bootstrap() + "," + s.source.Broker.Bootstrap()
}

// fill creates a topic on the first broker, and keeps a copy of its segments.
func (s *seedSite) fill(topic string, partitions, records int) {
	s.MustDo("create", "topic="+topic, fmt.Sprint("partitions=", partitions), "brokers=1", "min=1000", "max=3000",
		"config.segment.bytes=1048576", "config.file.delete.delay.ms=100")
	s.MustDo("produce", "topic="+topic, fmt.Sprint("records=", records), "batch=65536")
	for i := range partitions {
		name := fmt.Sprint(topic, "-", i)
		s.logs[name] = s.readLog(filepath.Join(s.source.View(), name))
	}
}

// store evicts the topics, and waits until the manifests have all their sealed segments.
func (s *seedSite) store(topics ...string) {
	s.source.Evict()
	for _, topic := range topics {
		for _, name := range s.partitions(topic) {
			active, _, _ := segment.ParseBaseOffset(slices.Max(slices.Collect(maps.Keys(s.logs[name]))))
			end := regexp.MustCompile(fmt.Sprintf(`\b%d\b`, active))
			s.source.Eventually("the manifests have "+name, func() (bool, error) {
				r, err := s.target.Daemon.Run(s.Ctx, "seed", "--dry-run", s.target.View(), name)
				return r.Code == 0 && end.MatchString(r.Stdout), err
			})
		}
	}
}

func (s *seedSite) partitions(topic string) []string {
	return slices.Sorted(maps.Keys(fixture.WithPrefix(s.logs, topic+"-")))
}

func (s *seedSite) readLog(dir string) map[string][]byte {
	paths, err := filepath.Glob(filepath.Join(dir, "*.log"))
	s.source.Must(err)
	log := map[string][]byte{}
	for _, path := range paths {
		log[filepath.Base(path)], err = os.ReadFile(path)
		s.source.Must(err)
	}
	return log
}

// assign starts a reassignment of a topic.
func (s *seedSite) assign(topic string, brokers ...int32) {
	s.T.Helper()
	var req kadm.AlterPartitionAssignmentsReq
	for i := range s.partitions(topic) {
		req.Assign(topic, int32(i), brokers)
	}
	resp, err := s.admin.AlterPartitionAssignments(s.Ctx, req)
	s.source.Must(err)
	s.source.Must(resp.Error())
}

// awaitReplicas waits until the second broker is in the ISR of a topic, and compares its segments with
// the leader's. Each partition must be in exactly one of the log directories.
func (s *seedSite) awaitReplicas(topic string, logDirs ...string) {
	s.T.Helper()
	s.AwaitInSync()
	for _, name := range s.partitions(topic) {
		found := 0
		for _, dir := range append(logDirs, s.target.View()) {
			log := s.readLog(filepath.Join(dir, name))
			if len(log) > 0 {
				found++
			}
			if len(log) > 0 && !maps.EqualFunc(log, s.logs[name], bytes.Equal) {
				s.T.Errorf("%s differs from the leader's, and has the segments %v", name, slices.Sorted(maps.Keys(log)))
			}
		}
		if found != 1 {
			s.T.Errorf("%s is in %d log directories", name, found)
		}
	}
}

// remove moves a topic off the second broker, and waits until that has released all references.
func (s *seedSite) remove(topic string) {
	s.T.Helper()
	s.assign(topic, 1)
	s.target.Eventually("the directories are gone", func() (bool, error) {
		dirs := s.target.Directories(topic+"-", "")
		return len(dirs) == len(s.target.Directories(topic+"-", "-stray")), nil
	})
	s.awaitReferences(topic, 1)
}

func (s *seedSite) delete(topic string) {
	s.T.Helper()
	s.MustDo("delete", "topic="+topic)
	for _, f := range s.Nodes {
		f.Eventually("the topic is gone", func() (bool, error) { return len(f.Directories(topic+"-", "")) == 0, nil })
	}
}

// awaitReferences waits until each uploaded segment of a topic has that many references.
func (s *seedSite) awaitReferences(topic string, each int) {
	s.T.Helper()
	s.target.Eventually("no reference is left over", func() (bool, error) {
		refs, err := s.Store.Objects("/"+topic+"-", ".ref")
		return len(refs) == each*len(s.source.Evicted(topic)), err
	})
}

// counts returns a function that checks the increase of the second mount's metric. An empty reason
// stands for seeded replicas.
func (s *seedSite) counts(reason string, want int) (check func()) {
	metric := func() float64 { return s.target.Metric("tierfs_new_replicas_total", "reason", reason) }
	before := metric()
	return func() {
		s.T.Helper()
		if got := metric() - before; got != float64(want) {
			s.T.Errorf("%v replicas with the reason %q; want %d:\n%s", got, reason, want, s.target.Tierfs("status", s.target.View()))
		}
	}
}

// withoutColdReads checks that the leader reads no evicted data during a move.
func (s *seedSite) withoutColdReads(move func()) {
	s.T.Helper()
	s.source.Must(s.source.DropPages())
	before := s.source.ColdReads()
	move()
	if n := s.source.ColdReads() - before; n > 0 {
		s.T.Errorf("the leader has read %v chunks of evicted segments", n)
	}
}

// hold starts to move "one", and waits until the daemon blocks at a crash point.
func (s *seedSite) hold(point string) (release func()) {
	s.T.Helper()
	log := s.target.Daemon.Log()
	from := log.Len()
	s.target.Must(os.WriteFile(s.orders, []byte("hold "+point+"\n"), 0o600))
	s.assign("one", 1, 2)
	ctx, cancel := context.WithTimeout(s.Ctx, wait.Timeout())
	defer cancel()
	s.target.Must(log.Await(ctx, s.target.Daemon.Process(), from, "holding at "+point))
	return func() { s.target.Must(os.Remove(s.orders)) }
}

// with runs a scenario while the second mount has another setting. Each change starts a new daemon.
func (s *seedSite) with(from, to string, scenario func()) {
	change := func(from, to string) {
		s.target.ReplaceSetting(from, to)
		s.target.Tierfs("reload", s.target.View())
		s.target.Tierfs("upgrade", s.target.View())
	}
	change(from, to)
	scenario()
	change(to, from)
}
