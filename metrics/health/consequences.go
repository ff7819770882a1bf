package health

import (
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics/status"
)

// referToCauses replaces the fix of each problem that follows from another one. A problem that
// outlasts its cause gets its own fix back.
func (m mount) referToCauses(found []status.Problem) {
	for i, p := range found {
		causes := m.possibleCauses(p)
		cause := slices.IndexFunc(found, func(other status.Problem) bool { return slices.Contains(causes, other.Code) })
		if cause < 0 {
			continue
		}

		summary, _, _ := strings.Cut(found[cause].Problem, ": ")
		found[i].Fix = "first fix the problem from which this one follows (" + found[cause].Code + "): " + summary
	}
}

// possibleCauses returns the codes of the problems of which any one explains p.
func (m mount) possibleCauses(p status.Problem) []string {
	nothingUploaded := []string{"disk-failed", "disk-stalled", "store-away", "not-owner", "encryption-key", "paused"}
	if p.Code != "uploads-fail" && m.storeFull() != "" {
		nothingUploaded = append(nothingUploaded, "uploads-fail")
		if mentions(p.Detail, objstore.ErrFull) {
			return nothingUploaded
		}
	}

	switch p.Code {
	case "backup-behind", "uploads-behind", "uploads-fail":
		return nothingUploaded
	case "backup-fails":
		if m.Backup.State != "unsupported" {
			return nothingUploaded
		}
	case "disk-high":
		if m.evictionWouldSuffice() {
			return append(nothingUploaded, "uploads-fail", "identity-lost", "lifecycle-loss")
		}
	case "kafka-connection":
		if m.Kafka.Cause == "store" {
			return nothingUploaded
		}
		if m.Kafka.Cause != "settings" {
			return []string{"disk-stalled", "broker-down"}
		}
	case "reads-fail", "reads-failed", "recovery-fails":
		if mentions(p.Detail, codec.ErrKey) {
			return []string{"encryption-key"}
		}
		if mentions(p.Detail, objstore.ErrNotFound) {
			return []string{"objects-missing"}
		}
	case "startup-needs-store":
		return []string{"store-away", "encryption-key"}
	case "few-handlers", "silent-volumes":
		return []string{"store-away"}
	case "recovery-point", "high-watermark", "checkpoints-unreadable": // the broker writes the checkpoints
		return []string{"disk-failed", "disk-stalled", "broker-down"}
	case "broker-down":
		return []string{"disk-full", "removed-files"}
	case "cache-small":
		return []string{"cache-disk"}
	}
	return nil
}

// evictionWouldSuffice reports whether the disk would be below its limit if uploads and evictions
// worked.
func (m mount) evictionWouldSuffice() bool {
	after := m.Disk
	after.Used -= m.freeable()
	for _, why := range []layout.Reason{
		status.ReasonNotYet, status.ReasonFloor, status.ReasonKey, status.ReasonUnreachable, status.ReasonFailing, status.ReasonAtRisk,
	} {
		after.Used -= m.NotEvictableBytes[string(why)]
	}
	return after.UsedPercent() <= float64(after.HighPercent) && !after.InodesHigh()
}
