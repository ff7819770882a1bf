package health

import (
	"fmt"
	"time"
)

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
	if last.Reason == "kafka" {
		f.fix = "check that kafka.bootstrap_servers also names other brokers, because a starting broker does not respond; otherwise " + f.fix
	}
	return f
}

// bootstrapLocal finds bootstrap servers with which a replaced disk would not be seeded.
func bootstrapLocal(m mount) finding {
	if m.Seeding == nil || m.Seeding.SuggestedBootstrap == "" {
		return finding{}
	}
	return finding{
		problem: "kafka.bootstrap_servers leads only to this broker, which does not respond while it starts: " +
			"after a disk replacement no replica would be seeded, and Kafka would copy every log to the new disk",
		fix: fmt.Sprintf("add other brokers, as in kafka.bootstrap_servers = %q, and run %s",
			m.Seeding.SuggestedBootstrap, m.command("reload --restart")),
	}
}
