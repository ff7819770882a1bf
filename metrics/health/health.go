// Package health derives a mount's problems and their fixes from its status alone.
//
// The package guarantees:
//   - Each problem is one line that needs no knowledge of tierfs, and its fix is another line with
//     commands that can be copied.
//   - A problem is reported exactly as long as its cause exists. A condition that clears by itself
//     within seconds is not a problem.
//   - A problem that follows from another one is omitted, or has no fix but to name its cause.
//   - A problem's code never changes, and docs/reference/problems.md has a section with that name.
//
// The package also has the texts that say why a segment stays local, and the samples of a mount's
// [Activity], which are only in memory and restart with each daemon.
package health

import (
	"fmt"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/status"
)

// rule finds one kind of problem.
type rule struct {
	code     string
	severity status.Severity
	find     func(m mount) finding
}

// finding is the result of a rule. An empty problem means that the rule found nothing.
type finding struct {
	problem, fix string
	detail       string    // the underlying error, if any
	since        time.Time // zero if unknown
}

// mount is the input of the rules.
type mount struct {
	*status.Status
	now time.Time
}

// rules is in reporting order: errors come first, and causes precede their effects.
var rules = []rule{
	{"disk-failed", status.SeverityError, diskFailed},
	{"disk-stalled", status.SeverityError, diskStalled},
	{"disk-full", status.SeverityError, diskFull},
	{"store-away", status.SeverityError, storeUnreachable},
	{"not-owner", status.SeverityError, notOwner},
	riskRule("identity-lost", status.SeverityError),
	{"encryption-key", status.SeverityError, encryptionKey},
	riskRule("lifecycle-loss", status.SeverityError),
	{"uploads-fail", status.SeverityError, uploadsFail},
	{"reads-fail", status.SeverityError, readsFail},
	{"needs-attention", status.SeverityError, brokerUninspected},
	{"segments-lost", status.SeverityError, segmentsLost},
	{"segments-damaged", status.SeverityError, segmentsDamaged},
	{"objects-missing", status.SeverityError, objectsMissing},
	{"objects-archived", status.SeverityError, objectsArchived},
	{"removed-files", status.SeverityError, removedFiles},
	riskRule("recovery-fails", status.SeverityError),
	{"partition-fenced", status.SeverityError, partitionFenced},
	{"cluster-id-shared", status.SeverityError, clusterIDShared},
	{"backup-behind", status.SeverityError, backupOverdue},
	{"kafka-connection", status.SeverityError, stateOverdue},
	{"records-lost", status.SeverityWarning, recordsLost},
	riskRule("lifecycle-doubt", status.SeverityWarning),
	{"risk-accepted", status.SeverityWarning, riskAccepted},
	{"segments-set-aside", status.SeverityWarning, segmentsSetAside},
	{"broker-limits", status.SeverityWarning, brokerLimits},
	{"disk-too-slow", status.SeverityWarning, diskTooSlow},
	{"disk-high", status.SeverityWarning, diskHigh},
	{"compacted-evicted", status.SeverityWarning, compactedEvicted},
	{"paused", status.SeverityWarning, paused},
	{"reads-slow", status.SeverityWarning, readsSlow},
	{"reads-failed", status.SeverityWarning, readsFailed},
	{"few-handlers", status.SeverityWarning, fewHandlers},
	{"startup-needs-store", status.SeverityWarning, startupNeedsStore},
	{"housekeeping-fails", status.SeverityWarning, housekeepingFails},
	{"needs-attention", status.SeverityWarning, needsAttention},
	{"clock-wrong", status.SeverityWarning, clockWrong},
	{"backup-behind", status.SeverityWarning, backupLate},
	{"backup-fails", status.SeverityWarning, backupFails},
	{"backup-incomplete", status.SeverityWarning, backupIncomplete},
	{"uploads-behind", status.SeverityWarning, uploadsBehind},
	{"recovery-point", status.SeverityWarning, recoveryPoint},
	{"high-watermark", status.SeverityWarning, highWatermark},
	{"checkpoints-unreadable", status.SeverityWarning, checkpointsUnreadable},
	{"partition-file", status.SeverityWarning, partitionFile},
	{"stray-partitions", status.SeverityWarning, strayPartitions},
	{"replicas-diverged", status.SeverityWarning, replicasDiverged},
	{"seeding-fails", status.SeverityWarning, seedingFails},
	{"bootstrap-local", status.SeverityWarning, bootstrapLocal},
	{"silent-volumes", status.SeverityWarning, silentVolumes},
	{"broker-down", status.SeverityWarning, brokerDown},
	{"kafka-connection", status.SeverityWarning, kafkaConnection},
	{"point-delayed", status.SeverityWarning, pointDelayed},
	{"encryption-settings", status.SeverityWarning, encryptionSettings},
	{"settings-not-applied", status.SeverityWarning, settingsNotApplied},
	{"format-untested", status.SeverityWarning, formatUntested},
	{"rule-idle", status.SeverityWarning, ruleIdle},
	{"cache-disk", status.SeverityWarning, cacheDisk},
	{"cache-small", status.SeverityWarning, cacheSmall},
	{"memory-limit", status.SeverityWarning, memoryLimit},
	{"sys-read-only", status.SeverityWarning, sysReadOnly},
	{"no-holder", status.SeverityWarning, noSupervisor},
}

// Kinds lists the codes and severities of all possible problems. A code can have both severities.
func Kinds() []status.Problem {
	kinds := make([]status.Problem, 0, len(rules))
	for _, r := range rules {
		kinds = append(kinds, status.Problem{Code: r.code, Severity: r.severity})
	}
	return kinds
}

// Problems returns the problems that a status shows, most severe first. The result is never nil.
func Problems(s *status.Status, now time.Time) []status.Problem {
	found := []status.Problem{}
	advice := Advice(s)
	for _, r := range rules {
		if f := r.find(mount{s, now}); f.problem != "" {
			f.nameStoreCause()
			found = append(found, status.Problem{
				Code: r.code, Severity: r.severity, Problem: advice.Complete(f.problem), Since: f.since,
				Fix: advice.Complete(f.fix), Detail: advice.Complete(f.detail),
			})
		}
	}
	mount{s, now}.referToCauses(found)
	return found
}

// Advice returns the values that a status has for suggested commands.
func Advice(s *status.Status) human.Advice {
	advice := human.Advice{Store: s.Store.Location, StoreFlags: human.Flag("--config", s.ConfigFile), Dir: s.Source}
	if s.Kafka != nil {
		advice.BootstrapServers = s.Kafka.BootstrapServers
		advice.CommandConfig = s.Kafka.CommandConfig
	}
	return advice
}

// command formats a tierfs command line for this mount.
func (m mount) command(words string) string {
	return "`tierfs " + words + " " + human.ShellQuote(m.Mountpoint) + "`"
}

// lasts reports whether a condition has existed for at least long. Time before the daemon started
// does not count, because the condition was not observed then.
func (m mount) lasts(since time.Time, long time.Duration) bool {
	if since.IsZero() {
		return false
	}
	if since.Before(m.Started) {
		since = m.Started
	}
	return m.now.Sub(since) >= long
}

func size(n int64) string { return humanize.IBytes(uint64(max(n, 0))) }

// count formats a number with its noun.
func count(n int64, one, more string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%s %s", humanize.Comma(n), more)
}
