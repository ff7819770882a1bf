//go:build nightly

package recovery

import (
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/ledger"
)

// TestLogRecoveryOfDamagedSegments kills the broker after the accidents. Its log recovery truncates
// the log in the first overwritten segment and deletes the later ones, and producers then use their
// offsets again. The store still has the original records. The log recovery accepts the empty
// segments, so their repair needs a restart.
func TestLogRecoveryOfDamagedSegments(t *testing.T) {
	t.Parallel()
	s := startDamagedSite(t)
	s.Must(s.Broker.Kill())
	s.LoseRecoveryPoints()
	s.Must(s.Broker.Start(s.Ctx))

	later := ledger.New(1, 0)
	if end := s.Offsets(overwrittenTopic, later).End[0]; end >= s.topics[overwrittenTopic].damaged[1] {
		t.Fatalf("after the log recovery, the log ends at offset %d", end)
	}
	s.run("before new records", func(s damagedSite) {
		s.awaitGracePeriod()
		s.checkCat("--at", s.before)
	})
	s.run("after new records", func(s damagedSite) {
		s.Write(overwrittenTopic, later, false, 1800)
		s.Must(s.Store.AwaitRecords(s.Ctx, s.ID, overwrittenTopic, s.Offsets(overwrittenTopic, later).End))
		archiveTopics(s.Node, overwrittenTopic)
		s.checkCat("--at", s.before)
	})
	s.run("repair of the empty segments", func(s damagedSite) {
		s.AwaitProblem(fixture.SegmentsDamaged, "stop the broker")
		s.Must(s.Broker.Stop())
		s.Tierfs("evict", s.View())
		s.Must(s.Broker.Start(s.Ctx))
		if n := s.Matches(truncatedTopic, s.topics[truncatedTopic].ledger); n != damagedTopicRecords {
			s.T.Errorf("Kafka serves %d records", n)
		}
	})
}
