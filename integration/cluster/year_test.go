//go:build nightly

package cluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/binaries"
	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// lastRelease is the commit of tierfs 0.10.0.
const lastRelease = "563c3852"

// TestYear takes a cluster of three brokers through the accidents of a year. After each one, the
// status must be OK, the drill must have no finding, and the topics must match their ledgers. The
// binary has waits of seconds, so that all grace periods pass within the test.
func TestYear(t *testing.T) {
	old := fixture.BinaryOfCommit(t, lastRelease)
	y := newYear(t, fixture.BinaryOf(t, binaries.ShortWaits))
	t.Parallel()
	fixture.ReserveBrokers(t, 6)

	y.startCluster("first", old, "1 h")
	y.createTopics()
	for _, accident := range []struct {
		name string
		run  func()
	}{
		{"an upgrade", y.upgrade},
		{"a realignment", y.realign},
		{"a replaced disk", y.replaceDisk},
		{"an undo", y.undoRetention},
		{"a lost cluster", y.loseCluster},
	} {
		y.note("begin " + accident.name)
		accident.run()
		y.checkHealthy("after " + accident.name)
	}

	y.note("delete all topics")
	for name := range y.topics {
		y.deleteTopic(name)
	}
	y.checkRemains()
	y.awaitStatusOK("at the end")
}

func (y *year) createTopics() {
	const brokers = "brokers=1,2,3"
	y.topics["orders"] = y.Create("orders", 2, 0, brokers)
	y.topics["drifted"] = y.Create("drifted", 1, 0, brokers)
	y.topics["scratch"] = y.Create("scratch", 1, 0, brokers)
	// Each write begins a segment, so every leader change is at a segment boundary.
	y.topics["events"] = y.Create("events", 1, 0, brokers, "config.segment.ms=1")
	// No manifest is recent enough to seed this topic, so Kafka copies it to a new disk.
	y.topics["users"] = y.Create("users", 1, 20, brokers, "config.delete.retention.ms=1")

	y.rollAll()
	y.awaitBackup()
}

// rollAll writes enough to each partition to seal its active segment.
func (y *year) rollAll() {
	for name, l := range y.topics {
		records := 900 * int(l.Partitions())
		if name == "events" {
			records = 12
		}
		y.Write(name, l, name == "orders", records)
	}
}

func (y *year) upgrade() {
	for _, f := range y.cluster.Nodes {
		f.Daemon.SetBinary(y.binary)
		f.Tierfs("upgrade", f.View())
	}
}

// realign lets broker 3 miss one roll, and repairs its segment boundaries.
func (y *year) realign() {
	y.setSegmentBytes(3, "2097152")
	y.Write("drifted", y.topics["drifted"], false, 900)
	y.setSegmentBytes(3, "1048576")
	for range 3 {
		y.Write("drifted", y.topics["drifted"], false, 900)
	}
	y.cluster.Evict()

	args := []string{"realign", "--from", y.Store.URL(), "--bootstrap-server", y.Bootstrap()}
	y.Eventually("the preview has the partition", func() (bool, error) { return strings.Contains(y.Tierfs(args...), "drifted-0"), nil })
	y.T.Log(y.Tierfs(append(args, "--yes")...))

	y.BackedUp("drifted", y.topics["drifted"])
	if got, want := baseOffsets(y.cluster.Nodes[2], "drifted"), baseOffsets(y.Node, "drifted"); !slices.Equal(got, want) {
		y.T.Errorf("the realigned replica has the segments %v, and its leader %v", got, want)
	}
}

// setSegmentBytes changes log.segment.bytes on one broker.
func (y *year) setSegmentBytes(broker int32, value string) {
	const key = "log.segment.bytes"
	_, err := y.Admin.AlterBrokerConfigs(y.Ctx, []kadm.AlterConfig{{Name: key, Value: &value}}, broker)
	y.Must(err)

	y.Eventually("the broker has the setting", func() (bool, error) {
		described, err := y.Admin.DescribeBrokerConfigs(y.Ctx, broker)
		if err != nil {
			return false, err
		}
		return slices.ContainsFunc(described[0].Configs, func(c kadm.Config) bool { return c.Key == key && c.MaybeValue() == value }), nil
	})
}

// replaceDisk gives broker 2 an empty disk, deletes a topic that its old disk had, and removes the
// old disk's volume.
func (y *year) replaceDisk() {
	// The log cleaner removes the first records of both leader epochs.
	y.MustDo("lead", "topic=users", "broker=3")
	y.Write("users", y.topics["users"], false, 1800)
	y.awaitCleaned(y.cluster.Nodes[2], "users")
	y.cluster.Evict()
	y.awaitBackup()

	lost := y.cluster.Nodes[1]
	volume := lost.Status().Volume
	loseMachine(lost)
	lost.MustUp()
	y.cluster.AwaitInSync()
	y.rollAll() // the old volume may have the only copy of a tail
	y.awaitCleaned(lost, "users")
	y.cluster.Evict()
	y.awaitBackup()
	y.checkDrill("with the volume of the old disk")

	gc := []string{"gc", "--from", y.Store.URL(), volume}
	const harmless = "removes no record from any partition's log"
	y.await("the other volumes have all records of the old disk", func() string {
		r, err := y.Daemon.Run(y.Ctx, gc...)
		y.Must(err)
		if strings.Contains(r.Stdout, harmless) && !strings.Contains(r.Stdout, "kept:") {
			return ""
		}
		return r.Stdout + r.Stderr
	})

	scratch := y.topics["scratch"]
	finalManifests := func() int { return len(y.objects("/.tierfs/deleted-", "")) }
	before := finalManifests()
	y.deleteTopic("scratch")
	y.Eventually("the brokers have described the deleted topic", func() (bool, error) {
		return finalManifests() == before+3 && y.isDeleted("scratch"), nil
	})
	if out := y.Tierfs(append(gc, "--yes", "--volume-is-gone", volume)...); !strings.Contains(out, harmless) {
		y.T.Errorf("gc announces a loss:\n%s", out)
	}
	y.checkStored("scratch", scratch)
}

// undoRetention brings back what a wrong retention has removed after a clean leader change.
func (y *year) undoRetention() {
	events := y.topics["events"]
	change := uint64(y.Offsets("events", events).End[0])
	y.MustDo("lead", "topic=events", "broker=3")
	y.Write("events", events, false, 12)
	y.BackedUp("events", events)

	y.MustDo("alter", "topic=events", "config.retention.bytes=1")
	y.Eventually("retention has passed the leader change", func() (bool, error) {
		return !slices.ContainsFunc(y.cluster.Nodes, func(f *fixture.Node) bool { return baseOffsets(f, "events")[0] <= change }), nil
	})
	y.MustDo("alter", "topic=events", "config.retention.bytes=-1")
	y.awaitNewPoint()

	y.checkStored("events", events)
	y.attach("first", "--topic", "events", "--include-removed", "--rename", "events=undone", "--skip-groups")
	y.topics["undone"] = y.Attached("undone", events, 0)
}

// loseCluster kills the cluster, attaches its topics to a new one, and removes its objects.
func (y *year) loseCluster() {
	billing := y.SavedRead("billing", "orders", y.topics["orders"], 100)
	starts := map[string]int64{}
	for name, l := range y.topics {
		starts[name] = y.Offsets(name, l).Start[0]
	}
	lost := y.ID
	y.Must(y.cluster.Kill())
	for _, f := range y.cluster.Nodes { // the disks are lost too
		y.Must(unix.Unmount(f.View(), unix.MNT_DETACH))
		f.Wipe()
	}

	y.startCluster("second", y.binary, "4 s")
	y.checkAdviceForLost(lost)
	y.attach("first")
	for _, name := range slices.Sorted(maps.Keys(y.topics)) {
		y.topics[name] = y.Attached(name, y.topics[name], starts[name])
		y.Write(name, y.topics[name], name == "orders", 30)
	}
	y.Resumes("billing", "orders", y.topics["orders"], billing)
	y.awaitBackup()

	y.note("remove the lost cluster")
	y.removeCluster(lost)
}

// checkAdviceForLost waits until all heartbeats of a cluster are overdue, and reads its status.
func (y *year) checkAdviceForLost(cluster string) {
	y.Eventually("the volumes of the lost cluster are silent", func() (bool, error) {
		problems := y.status(cluster).Problems
		return len(problems) > 0 && problems[0].Code == "silent" && len(problems[0].Affects) == 3, nil
	})
	out := y.Tierfs("status", "--from", y.Store.URL())
	if !strings.Contains(strings.Join(strings.Fields(out), " "), "tierfs attach --from") || strings.Contains(out, "unknown used") {
		y.T.Errorf("the status of a lost cluster is\n%s", out)
	}
}

// removeCluster runs `gc --cluster`, and drills as long as that deletes.
func (y *year) removeCluster(cluster string) {
	notices := func() int { return len(y.objects("/_shared/"+cluster+"/", ".doomed")) }
	before := notices()

	var result daemon.Result
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		result, err = y.Daemon.Run(y.Ctx, "gc", "--from", y.Store.URL(), "--cluster", cluster, "--yes", "--cluster-is-gone", cluster)
	}()
	defer func() { <-done }()

	drills := 0
	y.Eventually("gc has ended", func() (bool, error) {
		if drills > 0 || notices() > before {
			drills++
			if !y.checkDrill("during gc --cluster") {
				<-done // one report is enough
			}
		}
		select {
		case <-done:
			return true, nil
		default:
			return false, nil
		}
	})

	y.Must(err)
	y.T.Logf("%d drills ran during\n%s%s", drills, result.Stdout, result.Stderr)
	if n := strings.Count(result.Stderr, "Interrupting gc"); result.Code != 0 || n != 1 {
		y.T.Errorf("gc has the exit status %d, and has explained its wait %d times:\n%.1000s", result.Code, n, result.Stderr)
	}
}

// checkRemains waits until the bucket has only what three idle mounts of one cluster need.
func (y *year) checkRemains() {
	want := map[string]int{
		"owner": 3, "heartbeat": 3, "volume manifest": 3, "tail index": 3, "cluster state": 3, "member": 3,
		"status summary": 3, "lease of the recovery points": 1, "cluster with recovery points": 1,
	}
	y.await("the bucket has no records", func() string {
		if got := countByKind(y.objects("", "")); !maps.Equal(got, want) {
			return fmt.Sprintf("it has %v, want %v", got, want)
		}
		return ""
	})
}
