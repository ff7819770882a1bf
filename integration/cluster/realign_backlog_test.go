//go:build nightly

package cluster

import (
	"os"
	"slices"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/ledger"
)

// Broker 3 has diverged. Broker 2 then misses a roll too, which the slow leader has yet to upload. A
// replica that fetched those records from the leader would roll where broker 2 has.
func TestRealignBehindSlowLeader(t *testing.T) {
	t.Parallel()
	const topic = "timed"
	o := fixture.BackupOptions(fixture.FSStore(t), "slow")
	o.Settings = fixture.ClusterSettings + fixture.PromptManifests + "[kafka]\n" + longTimeout + "\n"
	o.Broker["replica.fetch.max.bytes"] = "65536" // as in production, a fetch is a small part of a segment
	s := &realignSite{cluster: fixture.NewCluster(t, 3, o)}
	leader := s.cluster.Nodes[0]
	leader.Must(s.cluster.Up(leader.Ctx))
	s.Site = fixture.NewSite(leader, "slow")
	l := s.Create(topic, 1, 0, "brokers=1,2,3")
	s.Write(topic, l, false, 300)

	s.missRoll(s.cluster.Nodes[2], topic, l, func() {})
	s.Write(topic, l, false, 2700)
	s.cluster.Evict()

	s.missRoll(s.cluster.Nodes[1], topic, l, func() {
		settings, err := os.ReadFile(leader.Daemon.Config())
		s.Must(err)
		s.Must(os.WriteFile(leader.Daemon.Config(), append(settings, "\n[upload]\nbandwidth = \"64 KiB/s\"\n"...), 0o600))
		s.Tierfs("reload", leader.View())
		s.Write(topic, l, false, 2700)
	})
	s.Write(topic, l, false, 1300)
	if slices.Equal(baseOffsets(s.cluster.Nodes[1], topic), baseOffsets(leader, topic)) {
		t.Fatal("broker 2 has not diverged")
	}

	t.Log(s.Tierfs(s.args("--yes")...))
	for _, f := range s.cluster.Nodes[1:] {
		if got, want := baseOffsets(f, topic), baseOffsets(leader, topic); !slices.Equal(got, want) {
			t.Errorf("broker %d has the segments %v, and the leader %v", s.cluster.ID(f), got, want)
		}
	}
}

// missRoll stops a follower, calls meanwhile, and lets the leader roll by time before the follower
// returns.
func (s *realignSite) missRoll(follower *fixture.Node, topic string, l *ledger.Ledger, meanwhile func()) {
	s.Must(follower.Broker.Stop())
	meanwhile()

	before := len(baseOffsets(s.Node, topic))
	s.alter(topic, "segment.ms", "1000")
	s.Eventually("the leader has rolled by time", func() (bool, error) {
		err := l.Write(s.Ctx, s.Topic(topic), false, 1, 1)
		return len(baseOffsets(s.Node, topic)) > before, err
	})
	s.alter(topic, "segment.ms", "604800000")

	s.Must(follower.Broker.Start(s.Ctx))
	s.cluster.AwaitInSync()
}
