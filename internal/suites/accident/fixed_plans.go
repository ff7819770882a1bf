package accident

import "slices"

// FixedPlans returns the plans that have once failed, and some controls. They name all their dimensions, so
// no change of the tables affects them.
func FixedPlans() []Plan {
	return []Plan{
		accidentPlan(1, withBackup, "truncate to 0", "segment", evicted, running, noRestart),
		accidentPlan(3, withBackup, "overwrite a part", "segment", evicted, running, noRestart),
		accidentPlan(1, noBackup, "truncate inside a batch", "segment", uploaded, unmounted, killed),
		accidentPlan(1, withBackup, "encrypt in place", "all segments", uploaded, stopped, fullRecovery),
		accidentPlan(1, noBackup, "sed -i", "segment", uploaded, running, noRestart),
		accidentPlan(1, withBackup, "gzip", "segment", uploaded, unmounted, cleanRestart),
		accidentPlan(1, withBackup, "symlink in its place", "partition directory", uploaded, stopped, cleanRestart),
		accidentPlan(1, withBackup, "flip a bit of a leader epoch", "all files of the partition", uploaded, running, killed),
		onFirstSegment(accidentPlan(1, withBackup, "rm", "segment", evicted, running, noRestart)),
		onFirstSegment(accidentPlan(3, withBackup, "rm", "segment", evicted, running, noRestart)),
		onFirstSegment(accidentPlan(1, withBackup, "symlink in its place", "segment", uploaded, stopped, cleanRestart)),
		accidentPlan(1, withBackup, "rename", "all files of the partition", uploaded, running, noRestart),
		accidentPlan(1, noBackup, "truncate inside a batch", "segment", sealed, unmounted, fullRecovery),
		accidentPlan(1, withBackup, "overwrite a part", ".tierfs-partition", uploaded, unmounted, cleanRestart),
		accidentPlan(1, noBackup, "rm", "segment", evicted, running, noRestart),
		accidentPlan(1, withBackup, "rm", "segment", uploaded, running, cleanRestart),
		onCompacted(accidentPlan(1, withBackup, "truncate between batches", "segment", uploaded, running, noRestart)),
		accidentPlan(1, noBackup, "mkdir in its place", "segment", uploaded, running, noRestart),
		accidentPlan(1, noBackup, "rename and create", "segment", uploaded, running, noRestart),
		onCompacted(accidentPlan(1, noBackup, "rename and create", "segment", uploaded, unmounted, cleanRestart)),
		onCompacted(accidentPlan(1, withBackup, "flip a bit of a record", "segment", sealed, running, noRestart)),
		onCompacted(accidentPlan(1, withBackup, "rm", "segment", sealed, running, cleanRestart)),
		withSequel(deletedAtOnce, accidentPlan(1, withBackup, "rm", "leader-epoch-checkpoint", uploaded, stopped, cleanRestart)),
		withSequel(deletedLater, accidentPlan(1, withBackup, "rm", "leader-epoch-checkpoint", uploaded, stopped, cleanRestart)),

		controlPlan(withBackup, "the broker writes through a group"),
		controlPlan(withBackup, "the broker writes through an ACL"),
		controlPlan(withBackup, "the broker has another uid"),
		controlPlan(withBackup, "the broker runs as root"),
		controlPlan(withBackup, "the disk stalls for a while"),
		controlPlan(withBackup, "the store refuses the backup for a while"),
		controlPlan(withBackup, "truncation into an uploaded segment"),
		controlPlan(noHistory, "log cleaner"),
		controlPlan(withBackup, "clean election below min.insync.replicas"),
		controlPlan(withBackup, "log cleaner without a mount merges segments"),
		controlPlan(withBackup, "log cleaner without a mount empties segments"),
		controlPlan(noHistory, "log cleaner without a mount keeps the sizes"),
		controlPlan(withBackup, "log cleaner without a mount keeps the sizes"),
		controlPlan(withBackup, "log cleaner without a mount, and then a flipped bit"),
		controlPlan(withBackup, "truncation into a gap, with late write-back"),
		controlPlan(noBackup, "Iggy's WAL rolls back across a roll"),
	}
}

func accidentPlan(replicas int, b backupMode, actionName, targetName string, s state, m moment, r restart) Plan {
	p := Plan{replicas: replicas, backup: b, writes: writeback, valueSize: 1500}
	p.setAccident(accident{
		action: find(actions, func(a *action) bool { return a.name == actionName }),
		target: find(targets, func(t *target) bool { return t.name == targetName }),
		state:  s, moment: m, restart: r, choice: 17,
	})
	return p
}

func onFirstSegment(p Plan) Plan {
	p.accident.segment = 0
	return p
}

func onCompacted(p Plan) Plan {
	p.compacted = true
	p.setAccident(*p.accident)
	return p
}

func withSequel(s sequel, p Plan) Plan {
	p.accident.sequel = s
	return p
}

func controlPlan(b backupMode, name string) Plan {
	p := Plan{replicas: 1, backup: b, writes: writeback, valueSize: 1500, evicted: 2}
	p.setControl(find(controls, func(c *control) bool { return c.name == name }))
	return p
}

// find panics if the table has no such row.
func find[T any](table []T, is func(T) bool) T { return table[slices.IndexFunc(table, is)] }
