package health

import (
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume/history"
	"github.com/tierfs/tierfs/metrics/status"
)

func isHousekeeping(a status.Alert) bool { return strings.HasPrefix(a.Condition, "housekeeping") }

// housekeepingFails finds a housekeeping pass that has failed, until one succeeds.
func housekeepingFails(m mount) finding {
	for _, a := range m.Alerts {
		if isHousekeeping(a) && !m.unreachable() && !m.Disowned {
			return finding{
				problem: "housekeeping fails, so tierfs neither notices missing objects nor deletes unreferenced ones; " +
					"if the store's listings are the cause, the recovery commands fail too",
				fix: "correct the error in the details; `tierfs probe --from STORE` with the settings of this mount tests each operation. " +
					"This warning ends with the next successful pass",
				detail: a.Message + ": " + a.Detail, since: a.Since,
			}
		}
	}
	return finding{}
}

// removedFiles finds partitions that an operator has removed. The warning must precede the broker's
// startup. A running broker gets the time to create the partitions again.
func removedFiles(m mount) finding {
	for _, a := range m.Alerts {
		if a.Condition == history.MissingCondition && (m.BrokerStopped || m.lasts(a.Since, unreachableAfter)) {
			return finding{
				problem: "files of partitions were removed, and not by the broker",
				fix:     history.MissingRemedy + "; with in-sync replicas, let the broker run and copy the records",
				detail:  a.Detail, since: a.Since,
			}
		}
	}
	return finding{}
}

// staleAfter is the age from which a stale status is a problem. The daemon collects one every
// minute.
const staleAfter = 2 * time.Minute

// needsAttention finds a status that stays stale, and all other log lines that need an operator. It
// omits conditions while the store is unreachable or the mount is not the owner, which causes most
// of them.
func needsAttention(m mount) (f finding) {
	if m.StaleSeconds >= staleAfter.Seconds() && m.Disk.StalledSince.IsZero() {
		return finding{
			problem: "the daemon cannot update this status, because it waits for I/O, so further problems may be missing",
			fix:     "check the load and the state of the disks of the log directory and of the cache, and `dmesg`",
			since:   m.now,
		}
	}

	var messages, details []string
	for _, a := range m.Alerts {
		isEvent := a.Condition == ""
		hasRule := isHousekeeping(a) || a.Condition == history.MissingCondition
		if mentions(a.Detail, objstore.ErrFull) && m.storeFull() != "" {
			continue
		}
		if !isEvent && (hasRule || m.unreachable() || m.Disowned || !m.lasts(a.Since, unreachableAfter)) {
			continue
		}
		if len(messages) == 0 {
			f.since = a.Since
		}
		messages = append(messages, `"`+a.Message+`"`)
		details = append(details, a.Detail)
	}
	if len(messages) == 0 {
		return finding{}
	}
	f.problem = "the daemon has logged " + strings.Join(messages, " and ")
	f.detail = strings.Join(details, "; ")
	f.fix = "correct the cause in the message and the details, and run " + m.command("check") + " if they name a segment or an object. " +
		"This warning ends when a retry succeeds, or an hour after the last event"
	return f
}
