//go:build nightly

package recovery

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/objstore/dirstore"
)

// Production and staging have one cluster id, one prefix and a topic orders each. Staging has no consumer group, and
// so no __consumer_offsets. It outlives production, so that its state and its points are the newest.
func TestClusterIDShared(t *testing.T) {
	t.Parallel()
	fixture.ReserveBrokers(t, 3)
	store := fixture.FSStore(t)
	production := fixture.StartSite(t, fixture.BackupOptions(store, "shared"), "shared")
	orders := production.Create("orders", 1, 0)
	production.Write("orders", orders, false, 1200)
	production.BackedUp("orders", orders)
	committed := production.SavedRead("billing", "orders", orders, 100)
	productionID := topicIDOf(production.Node, "orders-0")

	staging := fixture.StartSite(t, fixture.BackupOptions(store, "shared"), "shared")
	staging.Write("orders", staging.Create("orders", 1, 0), false, 60)
	stagingID := topicIDOf(staging.Node, "orders-0")
	awaitStagingPoints(staging, stagingID)

	from := []string{"--from", store.URL()}
	for _, args := range [][]string{{"status", "--check", production.View()}, {"status", "--check", staging.View()}} {
		failsWith(staging, args, "cluster-id-shared")
	}
	if !t.Failed() { // a mount publishes a new problem within seconds
		staging.Eventually("status --from has the problem", func() (bool, error) {
			r, err := staging.Daemon.Run(staging.Ctx, slices.Concat([]string{"status", "--check"}, from)...)
			return r.Code == 1 && strings.Contains(r.Stdout+r.Stderr, "cluster-id-shared"), err
		})
	}

	production.Must(production.Kill())
	awaitStagingPoints(staging, stagingID)
	target := fixture.StartSite(t, fixture.BackupOptions(store, "target"), "target")
	attach := target.AttachArgs(store, "shared", target.View())
	for _, args := range [][]string{
		slices.Concat(attach, []string{"--dry-run"}),
		slices.Concat(attach, []string{"--dry-run", "--at", "latest"}),
		slices.Concat([]string{"cat", "orders"}, from),
		slices.Concat([]string{"cat", "orders", "--at", "latest"}, from),
		slices.Concat([]string{"offsets", "--cluster", staging.ID}, from),
		slices.Concat([]string{"check"}, from),
	} {
		failsWith(target, args, productionID, stagingID)
	}

	target.Tierfs(slices.Concat(attach, []string{"--topic-id", "orders=" + productionID, "--at", "latest"})...)
	target.Resumes("billing", "orders", target.Attached("orders", orders, 0), committed)
}

// failsWith runs a command that must fail, and print some texts.
func failsWith(s *fixture.Site, args []string, texts ...string) {
	s.T.Helper()
	r, err := s.Daemon.Run(s.Ctx, args...)
	s.Must(err)
	output := r.Stdout + r.Stderr
	if r.Code == 0 || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(output, text) }) {
		s.T.Errorf("tierfs %q exits with %d; want a failure with %q:\n%.1500s", args, r.Code, texts, output)
	}
}

// awaitStagingPoints waits for five more recovery points with a topic. The other cluster's mount writes at the same
// times, so it has then seen some of them.
func awaitStagingPoints(s *fixture.Site, topicID string) {
	s.T.Helper()
	store, err := dirstore.Open(s.Store.Root)
	s.Must(err)
	defer store.Close()

	since := time.Now()
	s.Eventually("staging writes recovery points", func() (bool, error) {
		listed, _, err := clusterstate.ListPoints(s.Ctx, store, "tierfs", s.ID)
		found := 0
		for _, stored := range listed {
			p, err := clusterstate.ReadPoint(s.Ctx, bucket.Plain(store), stored)
			if err == nil && p.Ended.After(since) && p.State.Topic(topicID) != nil { // a point may expire meanwhile
				found++
			}
		}
		return found >= 5, err
	})
}
