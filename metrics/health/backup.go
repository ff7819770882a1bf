package health

import (
	"fmt"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/metrics/status"
)

// backupOverdue finds a backup that has broken its promise, and is not known to catch up.
func backupOverdue(m mount) finding {
	if !m.isBackupOverdue() {
		return finding{}
	}
	return backupBehind(m)
}

// backupLate finds the other cases of backupBehind.
func backupLate(m mount) finding {
	if m.isBackupOverdue() {
		return finding{}
	}
	return backupBehind(m)
}

// isBackupOverdue is false while a backlog shrinks, as in a first upload, and until that can be measured.
func (m mount) isBackupOverdue() bool {
	b := m.Backup
	if b == nil || b.AgeSeconds <= announcedLoss(b).Seconds() {
		return false
	}
	if b.Error != "" || b.Oldest == "" || m.unreachable() || m.Paused || m.Disowned || fallingBehind(b.Throughput) {
		return true
	}

	shrinks := func(t *status.Throughput) bool { return t != nil && t.Upload > t.Ingest }
	measured := announcedLoss(b) + time.Minute
	isMeasured := b.AgeSeconds > measured.Seconds() && m.lasts(m.Started, measured)
	return isMeasured && !shrinks(b.Throughput) && !shrinks(m.UploadThroughput)
}

func announcedLoss(b *status.Backup) time.Duration {
	return clusterstate.AnnouncedLoss(time.Duration(b.IntervalSeconds * float64(time.Second)))
}

// backupBehind finds committed records that have been in no store for longer than the backup has announced. A
// backup that is slower than the broker is reported earlier.
func backupBehind(m mount) finding {
	b := m.Backup
	if b == nil {
		return finding{}
	}

	// The rates are sampled, so they can outlast the backlog. They also show no limit of a backup that
	// cannot send anything.
	rates := b.Throughput
	if b.AgeSeconds <= 2*b.IntervalSeconds || m.unreachable() || m.Paused || m.Disowned {
		rates = nil
	}

	state := "is behind"
	if fallingBehind(rates) {
		state = "cannot keep up"
	} else if b.AgeSeconds <= announcedLoss(b).Seconds() {
		return finding{}
	}
	age := time.Duration(b.AgeSeconds * float64(time.Second))
	f := finding{
		problem: fmt.Sprintf("the backup %s: records of %s were committed %s ago and are not known to be in the store, so they could be lost with the cluster",
			state, b.Oldest, age.Round(time.Second)),
		fix: "no action is needed if the backlog shrinks, as it does after an outage, a pause, or turning backup.enabled on; " +
			"if a limit slows the uploads for a minute, the status names it",
		detail: b.Error, since: m.now.Add(-age),
	}
	if b.Oldest == "" {
		f.problem = fmt.Sprintf("the backup may be behind: the broker's list of committed offsets has been unreadable or outdated for %s", age.Round(time.Second))
	}
	if rates == nil && waitsForDisk(m.UploadThroughput) { // the backup leaves old segments to the uploads
		rates = m.UploadThroughput
	}
	f = m.withThroughput(f, rates)
	if b.Error != "" {
		f.fix = "correct the error in the details; the backup then catches up automatically"
	}
	return f
}

// backupFails finds a backup that does not work at all, or has an error although no record is late.
func backupFails(m mount) finding {
	b := m.Backup
	switch {
	case b == nil || b.Error == "":
		return finding{}
	case b.State == "unsupported":
		return finding{
			problem: "backup.enabled has no effect, because the backup supports only Kafka: only sealed segments are in the store",
			fix:     "turn backup.enabled off, and run " + m.command("reload --restart"),
			detail:  b.Error,
		}
	case m.Paused || !m.Store.Reachable || !m.Owner || backupBehind(m).problem != "":
		return finding{} // these have problems of their own
	}

	f := finding{fix: "correct the error in the details", detail: b.Error}
	switch {
	case b.LastRound.IsZero() && m.lasts(m.Started, backupFailsAfter):
		f.problem = "the backup has not completed a round since the daemon started"
	case m.lasts(b.FailingSince, backupFailsAfter):
		f.problem, f.since = "every round of the backup ends with an error", b.FailingSince
	}
	return f
}

// backupFailsAfter is how long the rounds may fail without a problem, as long as no record is late.
const backupFailsAfter = 5 * time.Minute
