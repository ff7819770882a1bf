//go:build nightly

package recovery

import (
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
)

// TestAtBeforeUncleanElection has an election discard committed records, in sealed segments and in the tail. The
// store must return them for a time before the election, while their leader is down and after it has truncated.
func TestAtBeforeUncleanElection(t *testing.T) {
	t.Parallel()
	const common, discarded = 60, 290
	o := fixture.BackupOptions(fixture.FSStore(t), "elected")
	o.Settings += fixture.PromptManifests
	o.Controller = map[string]string{"unclean.leader.election.interval.ms": "1000"}
	c := fixture.NewCluster(t, 2, o)
	loser, winner := c.Nodes[0], c.Nodes[1]
	loser.Must(c.Up(c.Ctx))

	s := fixture.NewSite(loser, "elected")
	settings := []string{"brokers=1,2", "config.unclean.leader.election.enable=true"}
	s.Create("orders", 1, 0, settings...)
	logs := []*keyedLog{{Site: s, topic: "orders"}, newKeyedLog(s, "compacted", settings...)}
	for _, l := range logs {
		l.put(0, common, "common")
	}
	c.AwaitInSync()

	winner.Must(winner.Broker.Stop())
	before := map[*keyedLog][]keyedRecord{}
	for _, l := range logs {
		l.put(common, common+discarded, "discarded")
		before[l] = slices.Clone(l.acked)
	}
	awaitCatPrints(loser, before)
	s.AwaitNewPoint()
	at := timeFlag(time.Now())

	loser.Must(loser.Broker.Stop())
	winner.Must(winner.Broker.Start(c.Ctx))
	after := map[*keyedLog][]keyedRecord{}
	for _, l := range logs {
		l.acked = l.acked[:common]
		l.put(1000, 1000+discarded+100, "elected")
		after[l] = l.acked
	}

	check := func(when string) {
		awaitCatPrints(winner, after)
		for _, l := range logs {
			if diff := l.catDifference(before[l], "--at", at); diff != "" {
				t.Errorf("%s, %s", when, diff)
			}
		}
	}
	check("while the old leader is down")

	loser.Must(loser.Broker.Start(c.Ctx))
	c.AwaitInSync()
	// The mount has dropped its old tail once it has seen the truncation, and has had some rounds.
	settled := time.Now().Add(15 * time.Second)
	s.Must(s.Store.AwaitPoint(s.Ctx, s.ID, "some rounds", func(p *clusterstate.Point) bool { return p.State.Captured.After(settled) }))
	check("after its truncation")

	t.Log(s.Tierfs(s.AttachArgs(s.Store, "elected", "--at", at, "--topic", "orders", "--rename", "orders=copy", "--skip-groups")...))
	copied := &keyedLog{Site: s, topic: "copy"}
	copied.checkServed(before[logs[0]])
	for _, l := range logs {
		l.checkServed(after[l])
	}
}
