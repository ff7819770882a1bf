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

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/internal/base/text"
)

// rule finds one kind of problem.
type rule struct {
	code     string
	severity admin.Severity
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
	*admin.Status
	now time.Time
}

// rules is in reporting order: errors come first, and causes precede their effects.
var rules = []rule{
	{"disk-failed", admin.SeverityError, diskFailed},
	{"disk-stalled", admin.SeverityError, diskStalled},
	{"disk-full", admin.SeverityError, diskFull},
	{"store-away", admin.SeverityError, storeUnreachable},
	{"not-owner", admin.SeverityError, notOwner},
	riskRule("identity-lost", admin.SeverityError),
	{"encryption-key", admin.SeverityError, encryptionKey},
	riskRule("lifecycle-loss", admin.SeverityError),
	{"uploads-fail", admin.SeverityError, uploadsFail},
	{"reads-fail", admin.SeverityError, readsFail},
	{"segments-lost", admin.SeverityError, segmentsLost},
	{"segments-damaged", admin.SeverityError, segmentsDamaged},
	{"objects-missing", admin.SeverityError, objectsMissing},
	{"partition-fenced", admin.SeverityError, partitionFenced},
	{"cluster-id-shared", admin.SeverityError, clusterIDShared},
	{"backup-behind", admin.SeverityError, backupOverdue},
	{"removed-files", admin.SeverityWarning, removedFiles},
	{"records-lost", admin.SeverityWarning, recordsLost},
	riskRule("recovery-fails", admin.SeverityWarning),
	riskRule("lifecycle-doubt", admin.SeverityWarning),
	{"risk-accepted", admin.SeverityWarning, riskAccepted},
	{"segments-set-aside", admin.SeverityWarning, segmentsSetAside},
	{"broker-limits", admin.SeverityWarning, brokerLimits},
	{"disk-too-slow", admin.SeverityWarning, diskTooSlow},
	{"disk-high", admin.SeverityWarning, diskHigh},
	{"compacted-evicted", admin.SeverityWarning, compactedEvicted},
	{"paused", admin.SeverityWarning, paused},
	{"reads-slow", admin.SeverityWarning, readsSlow},
	{"reads-failed", admin.SeverityWarning, readsFailed},
	{"few-handlers", admin.SeverityWarning, fewHandlers},
	{"startup-needs-store", admin.SeverityWarning, startupNeedsStore},
	{"housekeeping-fails", admin.SeverityWarning, housekeepingFails},
	{"needs-attention", admin.SeverityWarning, needsAttention},
	{"clock-wrong", admin.SeverityWarning, clockWrong},
	{"backup-behind", admin.SeverityWarning, backupLate},
	{"backup-fails", admin.SeverityWarning, backupFails},
	{"backup-incomplete", admin.SeverityWarning, backupIncomplete},
	{"uploads-behind", admin.SeverityWarning, uploadsBehind},
	{"recovery-point", admin.SeverityWarning, recoveryPoint},
	{"high-watermark", admin.SeverityWarning, highWatermark},
	{"checkpoints-unreadable", admin.SeverityWarning, checkpointsUnreadable},
	{"objects-archived", admin.SeverityWarning, objectsArchived},
	{"partition-file", admin.SeverityWarning, partitionFile},
	{"stray-partitions", admin.SeverityWarning, strayPartitions},
	{"replicas-diverged", admin.SeverityWarning, replicasDiverged},
	{"seeding-fails", admin.SeverityWarning, seedingFails},
	{"bootstrap-local", admin.SeverityWarning, bootstrapLocal},
	{"silent-volumes", admin.SeverityWarning, silentVolumes},
	{"broker-down", admin.SeverityWarning, brokerDown},
	{"kafka-connection", admin.SeverityWarning, kafkaConnection},
	{"point-delayed", admin.SeverityWarning, pointDelayed},
	{"encryption-settings", admin.SeverityWarning, encryptionSettings},
	{"settings-not-applied", admin.SeverityWarning, settingsNotApplied},
	{"format-untested", admin.SeverityWarning, formatUntested},
	{"rule-idle", admin.SeverityWarning, ruleIdle},
	{"cache-disk", admin.SeverityWarning, cacheDisk},
	{"cache-small", admin.SeverityWarning, cacheSmall},
	{"memory-limit", admin.SeverityWarning, memoryLimit},
	{"sys-read-only", admin.SeverityWarning, sysReadOnly},
	{"no-holder", admin.SeverityWarning, noSupervisor},
}

// Kinds lists the codes and severities of all possible problems. A code can have both severities.
func Kinds() []admin.Problem {
	kinds := make([]admin.Problem, 0, len(rules))
	for _, r := range rules {
		kinds = append(kinds, admin.Problem{Code: r.code, Severity: r.severity})
	}
	return kinds
}

// Problems returns the problems that a status shows, most severe first. The result is never nil.
func Problems(s *admin.Status, now time.Time) []admin.Problem {
	found := []admin.Problem{}
	advice := Advice(s)
	for _, r := range rules {
		if f := r.find(mount{s, now}); f.problem != "" {
			f.nameStoreCause()
			found = append(found, admin.Problem{
				Code: r.code, Severity: r.severity, Problem: advice.Complete(f.problem), Since: f.since,
				Cure: advice.Complete(f.fix), Detail: advice.Complete(f.detail),
			})
		}
	}
	mount{s, now}.referToCauses(found)
	return found
}

// Advice returns the values that a status has for suggested commands.
func Advice(s *admin.Status) text.Advice {
	advice := text.Advice{Store: s.Store.Location, StoreFlags: text.Flag("--config", s.ConfigFile), Dir: s.Source}
	if s.Kafka != nil {
		advice.BootstrapServers = s.Kafka.BootstrapServers
		advice.CommandConfig = s.Kafka.CommandConfig
	}
	return advice
}

// command formats a tierfs command line for this mount.
func (m mount) command(words string) string {
	return "`tierfs " + words + " " + text.ShellQuote(m.Mountpoint) + "`"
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
