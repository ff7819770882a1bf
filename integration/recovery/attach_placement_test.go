//go:build nightly

package recovery

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// TestAttachPlacement attaches copies of a topic while its cluster has a cordoned log directory, a
// cordoned broker, a failed log directory and a stopped broker. Broker 1 has two log directories.
func TestAttachPlacement(t *testing.T) {
	t.Parallel()
	store := fixture.FSStore(t)
	o := fixture.BackupOptions(store, "degraded")
	c := fixture.NewCluster(t, 3, o)
	first, last := c.Nodes[0], c.Nodes[2]
	dir := t.TempDir()
	second, err := daemon.New(daemon.Options{
		Binary: fixture.Binary, Dir: t.TempDir(), BackingDir: dir, Settings: o.Store.Settings + o.Settings,
		Env: append([]string{"TIERFS_KAFKA_BOOTSTRAP_SERVERS=" + first.Broker.Bootstrap()}, o.Store.Env...),
	})
	first.Must(err)
	defer func() {
		first.Must(first.Broker.Stop())
		first.Must(second.Close())
	}()
	first.Must(second.Start(c.Ctx))
	properties := maps.Clone(o.Broker)
	properties["log.dirs"] = first.View() + "," + dir
	first.Must(first.Broker.Configure(properties))
	first.Must(c.Up(c.Ctx))
	s := fixture.NewSite(first, "degraded")
	orders := s.Create("orders", 2, 0, "brokers=2,3,1")
	s.Write("orders", orders, false, 60)
	s.BackedUp("orders", orders)
	args := func(name string, more ...string) []string {
		return s.AttachArgs(store, "degraded", append([]string{"--topic", "orders", "--rename", "orders=" + name, "--replication-factor", "2"}, more...)...)
	}
	check := func(name, output, reason string) {
		t.Helper()
		t.Log(output)
		s.Attached(name, orders, 0)
		if len(first.Directories(name+"-", "")) != 2 || len(last.Directories(name+"-", "")) != 0 {
			t.Errorf("%s is in the wrong log directories", name)
		}
		if !strings.Contains(output, "broker 1 gets no replicas in "+dir+", which is "+reason) {
			t.Error("the report does not name the log directory")
		}
		if strings.Contains(output, "not carried over") {
			t.Error("a setting is not carried over within one cluster")
		}
	}

	s.Cordon(1, dir, true)
	s.Cordon(3, last.View(), true)
	_, err = s.Daemon.Do(s.Ctx, s.AttachArgs(store, "degraded", "--topic", "orders", "--rename", "orders=refused")...)
	if err == nil || !strings.Contains(err.Error(), "--replication-factor 2") {
		t.Errorf("with too few brokers, and without the flag: %v", err)
	}
	plan := filepath.Join(t.TempDir(), "plan.json")
	output := s.Tierfs(args("cordoned", "--generate", "--plan", plan)...)
	s.Tierfs("attach", "--plan", plan, first.View())
	c.Nodes[1].Tierfs("attach", "--plan", plan, c.Nodes[1].View())
	check("cordoned", output+s.Tierfs("attach", "--plan", plan, "--execute"), "cordoned")
	check("remote", s.Tierfs(args("remote")...), "cordoned")
	s.Cordon(1, dir, false)
	s.Cordon(3, last.View(), false)

	s.Must(second.Kill())
	s.AwaitLogDir(1, dir, func(d kadm.DescribedLogDir) bool { return d.Err != nil })
	s.Must(last.Broker.Stop())
	s.Eventually("the cluster has two brokers", func() (bool, error) {
		brokers, err := s.Admin.ListBrokers(s.Ctx)
		return len(brokers) == 2, err
	})
	check("failed", s.Tierfs(args("failed")...), "offline")

	// These are the steps of the manual.
	s.Must(last.Broker.Start(s.Ctx))
	more := filepath.Join(t.TempDir(), "more.json")
	s.Must(os.WriteFile(more, []byte(`{"version": 1, "partitions": [{"topic": "failed", "partition": 0, "replicas": [1, 2, 3]},
		{"topic": "failed", "partition": 1, "replicas": [2, 1, 3]}]}`), 0o600))
	_, err = fixture.Install.Tool(s.Ctx, "org.apache.kafka.tools.reassign.ReassignPartitionsCommand",
		"--bootstrap-server", s.Bootstrap(), "--reassignment-json-file", more, "--execute")
	s.Must(err)
	s.Eventually("three replicas are in sync", func() (bool, error) {
		topics, err := s.Admin.ListTopics(s.Ctx, "failed")
		partitions := topics["failed"].Partitions
		return len(partitions[0].ISR) == 3 && len(partitions[1].ISR) == 3, err
	})
}
