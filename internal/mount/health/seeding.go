package health

import "time"

// seedingShown is how long a replica that could not be seeded is a problem.
const seedingShown = time.Hour

// seedingFails finds a recent new replica that Kafka had to copy because of a timeout or an error.
func seedingFails(m mount) finding {
	if m.Seeding == nil || m.Seeding.LastFailure == nil || m.now.Sub(m.Seeding.LastFailure.Time) >= seedingShown {
		return finding{}
	}
	last := m.Seeding.LastFailure
	f := finding{
		problem: "the new replica " + last.Partition + " could not be seeded, so Kafka copies its whole log from the leader",
		fix:     "fix the error in the details before the next reassignment",
		detail:  last.Detail,
		since:   last.Time,
	}
	if last.Reason == "timeout" {
		f.fix = "run " + m.command("seed --reassignment PLAN") + " before you move large partitions, move fewer at a time, or raise kafka.auto_seed_timeout"
	}
	return f
}
