//go:build nightly

package recovery

import (
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/ledger"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog/overview"
)

// emptiedCluster has three brokers with generated volume names, whose log directories were emptied.
type emptiedCluster struct {
	operator
	cluster *fixture.Cluster
	topics  map[string]*ledger.Ledger
	groups  map[string]int64         // the offset of each group in orders-0; in orders-1 it is one more
	volumes map[*fixture.Node]string // the names of those whose .tierfs is lost
}

// TestAllReplicasGone runs rm -rf on every broker, and then the commands of the recovery page.
func TestAllReplicasGone(t *testing.T) {
	t.Parallel()
	t.Run("metadata intact", func(t *testing.T) { emptyCluster(t).restore() })
	t.Run("metadata lost", func(t *testing.T) {
		e := emptyCluster(t)
		e.attach("second")
		e.deleteLostCluster()
	})
	t.Run("metadata lost and same id", func(t *testing.T) { emptyCluster(t).attach("first") })
}

func emptyCluster(t *testing.T) *emptiedCluster {
	options := fixture.BackupOptions(fixture.FSStore(t), "first")
	options.Settings += fixture.PromptManifests
	options.Broker["offsets.topic.replication.factor"] = "3"
	options.Broker["offsets.topic.num.partitions"] = "3"
	c := fixture.NewCluster(t, 3, options)
	for _, f := range c.Nodes { // as by Kafka's default
		properties := maps.Clone(options.Broker)
		properties["metadata.log.dir"] = f.View()
		f.Must(f.Broker.Configure(properties))
	}
	c.Nodes[0].Must(c.Up(c.Ctx))

	e := &emptiedCluster{
		operator: newOperator(fixture.NewSite(c.Nodes[0], "first")), cluster: c,
		groups: map[string]int64{"billing": 700, "audit": 20, `it's "odd", -really`: 300},
	}
	e.topics = map[string]*ledger.Ledger{"orders": e.Create("orders", 2, 0, "replication=3"), "quiet": e.Create("quiet", 1, 0)}
	e.Write("orders", e.topics["orders"], false, 1800)
	e.Write("quiet", e.topics["quiet"], false, 6)
	c.Evict()
	for group, offset := range e.groups {
		e.commit(group, "orders", map[int32]int64{0: offset, 1: offset + 1})
	}
	for name, l := range e.topics {
		e.BackedUp(name, l)
	}
	e.saved()

	c.MustEach(func(r *rig.Rig) error { return r.Broker.Stop() })
	for _, f := range c.Nodes {
		fixture.RunIn(t, f.View(), "rm -rf ./* ./.[!.]*")
	}
	for _, f := range c.Nodes {
		volume := f.Status().Volume
		f.Eventually("the volume's manifest is empty", func() (bool, error) {
			return slices.ContainsFunc(manifests[bucket.VolumeManifest](f, volume, "", "manifest"), func(m bucket.VolumeManifest) bool {
				return len(m.Logs)+len(m.Partitions) == 0 && m.Files[bucket.WatermarkFile] == nil
			}), nil
		})
	}
	return e
}

// follow runs a block of the page on a broker. The test's own processes stand in for the units.
func (e *emptiedCluster) follow(f *fixture.Node, block string) (output string) {
	e.T.Helper()
	for line := range strings.Lines(block) {
		switch line = strings.TrimSpace(line); line {
		case "systemctl stop kafka tierfs@var-lib-kafka":
			f.Must(f.Broker.Stop())
			f.Must(f.Daemon.Stop())
		case "systemctl start tierfs@var-lib-kafka":
			f.Must(f.Daemon.Start(f.Ctx))
		case "# Run the format command here, if there is one.": // these restores print none
		case "systemctl start kafka":
			f.Must(f.Broker.Start(f.Ctx))
		default:
			output += e.run("(" + strings.ReplaceAll(line, "/var/lib/kafka", f.View()) + `) 2>&1 || echo "exit status $?"`)
		}
	}
	return output
}

func (e *emptiedCluster) restore() {
	e.Must(e.Daemon.Stop())
	guess, err := e.Daemon.Run(e.Ctx, "restore", "--older", "--from", e.Store.URL(), "--volume", "kafka-1", e.View())
	e.Must(err)
	e.only(guess.Stderr, "so omit --volume")

	e.restoreAll(func(output string) {
		e.only(output, "exit status 1")
		e.only(output, "next: `tierfs mount")
	}, e.showsIDs)
	e.hasEverything()
}

const allReplicasGone = "All replicas are gone"

// restoreCommand returns that of the page for a broker.
func (e *emptiedCluster) restoreCommand(f *fixture.Node) string {
	command := e.guide(allReplicasGone, time.Time{})[1]
	if name := e.volumes[f]; name != "" {
		command += " --broker-only --volume " + name
	}
	return command
}

// restoreAll follows the page. check gets the output of each restore, and restored runs after the last one.
func (e *emptiedCluster) restoreAll(check func(output string), restored func()) {
	steps := e.guide(allReplicasGone, time.Time{})
	for _, f := range e.cluster.Nodes {
		e.follow(f, steps[0])
	}

	var at time.Time
	for _, f := range e.cluster.Nodes {
		output := e.follow(f, e.restoreCommand(f))
		check(output)
		printed := regexp.MustCompile("`tierfs offsets .*?--at (\\S+) --apply").FindStringSubmatch(output)
		if printed == nil {
			e.T.Fatal("the restore does not say how to get the groups back")
		}
		var err error
		at, err = time.Parse(time.RFC3339, printed[1])
		e.Must(err)
	}
	restored()

	for _, f := range e.cluster.Nodes {
		e.follow(f, steps[2])
	}
	e.Site = fixture.NewSite(e.Node, "first") // the old client has connections to the stopped brokers
	e.restartWithoutLeader()
	e.saved() // a point without groups
	e.run(e.guide(allReplicasGone, at)[3])
}

// restartWithoutLeader restarts the brokers of the partitions that have no leader, as the page says.
func (e *emptiedCluster) restartWithoutLeader() {
	topics, err := e.Admin.ListTopicsWithInternal(e.Ctx)
	e.Must(err)
	restarts := map[int32]bool{}
	topics.EachPartition(func(p kadm.PartitionDetail) {
		for _, node := range p.Replicas {
			restarts[node] = restarts[node] || p.Leader < 0
		}
	})
	for _, f := range e.cluster.Nodes {
		if restarts[int32(e.cluster.ID(f))] {
			e.T.Logf("broker %d has a partition without a leader", e.cluster.ID(f))
			f.Must(f.Broker.Stop())
			f.Must(f.Broker.Start(f.Ctx))
		}
	}
}

// attach formats the brokers in place for a new cluster, whose id is derived from name.
func (e *emptiedCluster) attach(name string) {
	e.Must(e.cluster.LoseMetadata(fixture.ClusterNamed(name)))
	e.Eventually("the status advises an attach", func() (bool, error) {
		r, err := e.Daemon.Run(e.Ctx, "status", e.View())
		return strings.Contains(r.Stdout, "tierfs attach"), err
	})
	for _, f := range e.cluster.Nodes {
		f.Must(f.Daemon.Stop())
		f.Must(f.Daemon.Start(f.Ctx)) // a daemon that has never seen meta.properties
		f.Must(f.Daemon.Stop())
	}
	e.showsIDs()
	e.only(e.Tierfs("status", "--from", e.Store.URL()), "tierfs attach")
	dryRun, err := e.Daemon.Run(e.Ctx, "restore", "--older", "--dry-run", "--from", e.Store.URL(), e.View())
	e.Must(err)
	e.only(dryRun.Stdout, "tierfs attach")

	e.Must(e.cluster.Up(e.Ctx))
	e.Site = fixture.NewSite(e.Node, name)
	for _, f := range e.cluster.Nodes {
		volume := f.Status().Volume
		f.Eventually("the mount has announced the cluster id", func() (bool, error) {
			return slices.ContainsFunc(manifests[bucket.VolumeManifest](f, volume, "", "manifest"), func(m bucket.VolumeManifest) bool {
				return strings.Contains(string(m.Files[bucket.MetaFile]), e.ID)
			}), nil
		})
	}
	e.run(e.guide("A lost cluster", time.Time{})[0])
	e.hasEverything()

	for topic, l := range e.topics {
		e.BackedUp(topic, l)
	}
	attached := time.Now()
	e.Must(e.Store.AwaitPoint(e.Ctx, e.ID, "the attached topics", func(p *clusterstate.Point) bool {
		return p.State.Captured.After(attached) && len(p.State.Topics) == len(e.topics)
	}))
	e.T.Log(e.Tierfs("check", "--from", e.Store.URL()))
}

func (e *emptiedCluster) deleteLostCluster() {
	lost := fixture.ClusterNamed("first")
	gc := []string{"gc", "--from", e.Store.URL(), "--cluster", lost}
	preview := e.Tierfs(gc...)
	e.T.Log(preview)
	e.only(preview, "attached: another cluster has these topics")
	if strings.Contains(preview, "ATTACHED") {
		e.T.Error("the preview misses an attached topic")
	}

	e.T.Log(e.Tierfs(append(gc, "--yes", "--cluster-is-gone", lost)...))
	indexes, err := e.Store.Objects("/.tierfs/tail-", "")
	e.Must(err)
	if len(indexes) != len(e.cluster.Nodes) {
		e.T.Errorf("the store has the tail indexes %v; want only the new cluster's", indexes)
	}
	e.T.Log(e.Tierfs("check", "--from", e.Store.URL()))
	e.cluster.Evict()
	e.hasEverything()
}

// showsIDs checks that the cluster's status has the ids of the cluster and of all brokers.
func (e *emptiedCluster) showsIDs() {
	e.T.Helper()
	var report overview.Report
	e.Must(json.Unmarshal([]byte(e.Tierfs("status", "--from", e.Store.URL(), "--json")), &report))
	var got []string
	for _, c := range report.Clusters {
		for _, v := range c.Volumes {
			got = append(got, c.ID+" "+v.Node)
		}
	}
	if want := []string{e.ID + " 1", e.ID + " 2", e.ID + " 3"}; !slices.Equal(got, want) {
		e.T.Errorf("the status shows the brokers %q; want %q", got, want)
	}
}

func (e *emptiedCluster) hasEverything() {
	e.T.Helper()
	for name, l := range e.topics {
		e.Matches(name, l)
	}
	for group, offset := range e.groups {
		e.committed(group, map[string]int64{"orders-0": offset, "orders-1": offset + 1})
	}
}
