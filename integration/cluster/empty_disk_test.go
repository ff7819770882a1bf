//go:build nightly

package cluster

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/metrics/status"
)

// TestEmptyDisk kills the machine of each broker in turn, and brings it back with an empty disk while
// the last heartbeat of its dead mount is recent. The first broker has store.volume.
func TestEmptyDisk(t *testing.T) {
	t.Parallel()
	options := fixture.BackupOptions(rig.FS(t.TempDir()), "disks")
	options.Connect = false
	options.Settings += fixture.PromptManifests + "[kafka]\nbootstrap_servers = \"SERVERS\"\n" + longTimeout + "\n"
	s := (&seedSite{Cluster: fixture.NewCluster(t, 2, options), logs: map[string]map[string][]byte{}}).in(t)
	local := strings.Replace(s.target.Broker.Bootstrap(), "127.0.0.1", "localhost", 1)
	s.target.ReplaceSetting("SERVERS", local)
	s.source.ReplaceSetting("SERVERS", s.servers())
	s.source.ReplaceSetting("[store]\n", "[store]\nvolume = \"kafka-1\"\n")
	s.source.Must(s.Up(s.Ctx))
	s.admin = fixture.NewSite(s.source, "disks").Admin
	s.fill("one", 1, 2000)
	s.store("one")
	s.assign("one", 1, 2)
	s.awaitReplicas("one")

	s.correctBootstrap(local)
	s.replaceDisk()
	s.replaceNamedDisk()

	s.MustEach(func(r *rig.Rig) error { return r.Broker.Kill() })
	s.awaitClusterStatus("broker 1: no broker has the log directory open", "also on broker 2")
}

func wholeStatus(f *fixture.Node) (s status.Status) {
	f.Must(json.Unmarshal([]byte(f.Tierfs("status", "--json", f.View())), &s))
	return s
}

// awaitClusterStatus waits until the output of `tierfs status --from` has all the phrases.
func (s *seedSite) awaitClusterStatus(phrases ...string) {
	s.T.Helper()
	var output string
	defer func() { s.T.Log("\n" + output) }()
	s.target.Eventually(fmt.Sprintf("the cluster's status has %q", phrases), func() (bool, error) {
		output = s.target.Tierfs("status", "--from", s.Store.URL())
		text := strings.Join(strings.Fields(output), " ")
		return !slices.ContainsFunc(phrases, func(p string) bool { return !strings.Contains(text, p) }), nil
	})
}

// correctBootstrap follows the advice about bootstrap servers that lead only to the second broker.
func (s *seedSite) correctBootstrap(local string) {
	suggested := local + "," + s.source.Broker.Bootstrap()
	s.awaitClusterStatus("broker 2: kafka.bootstrap_servers leads only to this broker", suggested)
	doctor, err := s.target.Daemon.Run(s.Ctx, "doctor", "--config", s.target.Daemon.Config(), s.target.View())
	if err != nil || !strings.Contains(doctor.Stdout, "at least two brokers") {
		s.T.Errorf("doctor: %+v, %v", doctor, err)
	}
	s.target.ReplaceSetting(local, suggested)
	s.target.Tierfs("reload", s.target.View())
	s.target.Tierfs("upgrade", s.target.View())
	s.awaitClusterStatus("nothing is wrong with 2 volumes")
}

// loseMachine kills a broker with its mount, and empties its disk.
func loseMachine(lost *fixture.Node) {
	lost.Must(lost.Kill())
	lost.Must(unix.Unmount(lost.View(), unix.MNT_DETACH))
	lost.Wipe()
}

// awaitSeeded checks that a broker is in sync without having copied the topic, and then lets it lead.
func (s *seedSite) awaitSeeded(f *fixture.Node) {
	s.AwaitInSync()
	if seeding := wholeStatus(f).Seeding; seeding.Seeded == 0 || seeding.LastFailure != nil {
		s.T.Errorf("the new replicas: %+v", seeding)
	}
	s.MustDo("lead", "topic=one", fmt.Sprint("broker=", s.ID(f)))
	s.MustDo("produce", "topic=one", "records=10")
	s.MustDo("consume", "topic=one")
	written := time.Now().Add(2 * time.Second) // the round that is running may have missed the records
	f.Eventually("the backup has the new leader epoch", func() (bool, error) { return wholeStatus(f).Backup.LastRound.After(written), nil })
	f.Tierfs("check", "--from", s.Store.URL())
}

func (s *seedSite) replaceDisk() {
	old := s.target.Status().Volume
	loseMachine(s.target)
	s.target.Must(s.target.Up(s.Ctx))
	s.awaitSeeded(s.target)
	s.awaitClusterStatus("broker 2: the broker has a new disk", "tierfs gc --from '"+s.Store.URL()+"' "+old)
	s.target.Tierfs("status", "--check", "--from", s.Store.URL())
	s.target.Tierfs("attach", "--from", s.Store.URL(), "--bootstrap-server", s.servers(), "--topic", "one", "--rename", "one=copy", "--skip-groups")
}

// replaceNamedDisk also shows that a further replica is seeded while the store has two volumes of the
// second broker.
func (s *seedSite) replaceNamedDisk() {
	f := s.source
	loseMachine(f)
	f.Must(f.Daemon.Start(s.Ctx))
	f.Must(s.Client.Format(s.Ctx, f.Broker))
	step := "take-ownership " + f.View()
	const cause = "still belongs to the broker's previous disk"
	s.awaitClusterStatus("ERROR broker 1: this disk is new", cause, step)
	if p := wholeStatus(f).Problems[0]; !strings.Contains(p.Problem, cause) || !strings.Contains(p.Fix, step) {
		s.T.Errorf("the mount reports %+v", p)
	}
	f.Tierfs(strings.Fields(step + " --volume kafka-1")...) // in place of the prompt
	f.Must(f.Broker.Start(s.Ctx))
	s.awaitSeeded(f)
	f.Eventually("the report of the conflict is deleted", func() (bool, error) {
		keys, err := s.Store.Objects(summary.Key("tierfs", f.Status().Volume), "")
		return len(keys) == 0, err
	})
	f.Tierfs("status", "--check", "--from", s.Store.URL())
}
