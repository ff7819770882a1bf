package health

import (
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/metrics/status"
)

// freeable returns the number of bytes that `tierfs evict --all` can free now.
func (m mount) freeable() int64 {
	free := m.Bytes["local"]
	for _, kept := range m.NotEvictableBytes {
		free -= kept
	}
	return max(free, 0)
}

// littleFreeable is the amount up to which the fix does not suggest an eviction.
const littleFreeable = 64 << 20

// diskFailed finds a disk that rejects writes although it may have free space.
func diskFailed(m mount) finding {
	if m.Disk.Failure == "" {
		return finding{}
	}
	return finding{
		problem: fmt.Sprintf("the disk of %s has failed: %s; the broker cannot use this log directory", m.Source, m.Disk.Failure),
		fix: "find the cause with `dmesg`; stop the broker and this mount, repair or replace the disk, " +
			"and start both again (docs/troubleshoot.md#a-disk-has-failed)",
	}
}

// diskStalled finds a disk that completes no writes. The problem is known even if the status is
// stale.
func diskStalled(m mount) finding {
	if m.Disk.StalledSince.IsZero() {
		return finding{}
	}
	return finding{
		problem: fmt.Sprintf("the disk of %s has stalled: it completes no writes, so the broker's writes and the uploads wait", m.Source),
		fix: "thaw the file system if it is frozen; otherwise check the volume's state and `dmesg`. " +
			"Do not restart tierfs, which continues when the disk responds",
		since: m.Disk.StalledSince,
	}
}

// StaleText says that a status is stale.
func StaleText(s *status.Status) string {
	return fmt.Sprintf("the daemon waits for I/O, so its status is %.0f s old", s.StaleSeconds)
}

// MoreInodes is the fix for a lack of inodes.
const MoreInodes = "enlarge the disk, or delete files from it that do not belong to the broker, which `du --inodes -x` finds; " +
	"eviction frees no inodes, but larger segments or a shorter retention do"

func diskFull(m mount) finding {
	if !m.Disk.Full {
		return finding{}
	}
	if m.Disk.OutOfInodes() && m.Disk.Available > m.Disk.Size/100 { // XFS makes inodes from free blocks
		return finding{
			problem: fmt.Sprintf("the broker cannot create files: the disk of %s has %d of %d inodes free", m.Source, m.Disk.FreeInodes, m.Disk.Inodes),
			fix:     MoreInodes + "; then restart the broker if it has stopped",
		}
	}
	f := finding{problem: fmt.Sprintf("the broker's writes fail: %s on the disk of %s (%s free)", m.Disk.FullWhy, m.Source, size(m.Disk.Available))}
	switch free := m.freeable(); {
	case m.Paused:
		f.fix = m.command("resume") + " lets tierfs evict segments again; then restart the broker if it has stopped"
	case free > littleFreeable && m.Store.Reachable && m.Owner:
		f.fix = fmt.Sprintf("%s frees up to %s; then restart the broker if it has stopped", m.command("evict --all"), size(free))
	default:
		f.fix = "delete files that do not belong to the broker from this disk, or enlarge the disk" + m.alsoBecause() + "; then restart the broker if it has stopped"
	}
	return f
}

func diskHigh(m mount) finding {
	d := m.Disk
	writesFail := d.Full || d.Failure != ""
	bytesHigh := d.HighPercent > 0 && d.UsedPercent() > float64(d.HighPercent)
	if writesFail || (!bytesHigh && !d.InodesHigh()) {
		return finding{}
	}

	inodes := fmt.Sprintf("only %d of %d inodes free", d.FreeInodes, d.Inodes)
	if !bytesHigh {
		return finding{
			problem: fmt.Sprintf("the disk of %s has %s, so its usage is above disk_high_percent = %d", m.Source, inodes, d.HighPercent),
			fix:     MoreInodes,
		}
	}

	f := finding{problem: fmt.Sprintf("the disk of %s is %.0f %% full, above disk_high_percent = %d; %s are free", m.Source, d.UsedPercent(), d.HighPercent, size(d.Available))}
	if d.InodesHigh() {
		f.problem += "; it has " + inodes
	}
	if uploadsGoFirst(m.Status) {
		f.problem += "; " + uploadsFirst
	}
	switch {
	case m.Paused:
		f.fix = m.command("resume") + " lets tierfs evict segments again"
	case !d.InodesHigh() && m.freeable() > littleFreeable && m.Store.Reachable && m.Owner:
		f.fix = "tierfs is evicting the oldest segments; no action is needed if disk usage falls"
	default:
		f.fix = "enlarge the disk, or delete files that do not belong to the broker from it" + m.alsoBecause()
	}
	return f
}

// compactedEvicted finds compacted partitions that are evicted because they do not fit on the disk.
func compactedEvicted(m mount) finding {
	if len(m.Overflowing) == 0 {
		return finding{}
	}
	return finding{
		problem: fmt.Sprintf("the disk of %s has no space for %s, such as %s: as a last resort tierfs evicts the log cleaner's output, "+
			"so each compaction downloads it again, and waits while the store is unreachable",
			m.Source, count(int64(len(m.Overflowing)), "compacted partition", "compacted partitions"), m.Overflowing[0]),
		fix: "enlarge the disk and run " + m.command("rehydrate --topic TOPIC") + ", or remove compact from the topic's cleanup.policy; " +
			"to accept the evictions, set evict_compacted = true in a rule for the topic",
	}
}

// whyKept explains the reasons for which segments stay local.
var whyKept = map[string]string{
	status.ReasonActive:          "are being written",
	status.ReasonNotYet:          "are not uploaded yet",
	status.ReasonUnreachable:     "can be evicted when the store is reachable again",
	string(layout.RecoveryPoint): "wait for the broker's next checkpoint",
	string(layout.HighWatermark): "wait for a lagging replica",
	string(layout.Compaction):    "belong to compacted topics, which stay local",
	string(layout.InternalTopic): "belong to the broker's internal topics, which stay local",
	"tiered storage is off":      "belong to topics with tiered_storage = false",
	status.ReasonTieringOff:      "belong to topics whose tiering was turned off",
	status.ReasonArchived:        "have objects in an archive storage class",
	status.ReasonKey:             "wait for the encryption key",
	status.ReasonAtRisk:          "stay local because their copy in the store is at risk",
	status.ReasonUnverified:      "are damaged",
	status.ReasonHiddenFile:      "have lost their .tierfs-partition",
	status.ReasonBounds:          "wait until the broker's checkpoints can be read",
	status.ReasonTooLarge:        "exceed the store's maximum object size",
	status.ReasonFloor:           "follow a segment that is not uploaded yet",
	"upload fails":               "cannot be uploaded",
	status.ReasonQuarantine:      "are quarantined",
	string(layout.Future):        "are being moved between log directories",
	status.ReasonDirtyPages:      "may have dirty pages that the kernel has not written back yet",
	string(layout.Deleted):       "are about to be deleted by the broker",
	status.ReasonInWAL:           "wait for a checkpoint of Iggy's write-ahead log",
	status.ReasonLinked:          "have more than one hard link",
	status.ReasonLost:            "have lost their objects and will be uploaded again",
	status.ReasonChanged:         "have changed since their upload and will be uploaded again",
	status.ReasonHiddenName:      "are in directories whose names older versions of tierfs hide",
	string(layout.Stray):         "belong to stray replicas, which the cluster does not know",
	string(layout.Fenced):        "belong to damaged partitions that the broker has fenced",
	status.ReasonWriting:         "are being written",
	status.ReasonStartFile:       "have an index that is missing or does not match",
	status.ReasonSidecar:         "have an index that is being written",
	status.ReasonMarkerPath:      "have a directory in the place of their marker file",
	string(layout.Gap):           "have a gap in their offsets",
	string(layout.Overlap):       "overlap with the next segment",
}

// alsoBecause describes the largest group of segments that cannot be evicted, or returns "" if no
// group is large.
func (m mount) alsoBecause() string {
	type kept struct {
		why   string
		bytes int64
	}
	var all []kept
	for why, bytes := range m.NotEvictableBytes {
		if bytes > m.Disk.Size/20 {
			all = append(all, kept{why, bytes})
		}
	}
	if len(all) == 0 {
		return ""
	}
	most := slices.MaxFunc(all, func(a, b kept) int { return int(min(max(a.bytes-b.bytes, -1), 1)) })
	text, ok := whyKept[most.why]
	switch {
	case !ok:
		text = "stay local: " + most.why
	case most.why == status.ReasonActive:
		text += ": " + LastSegments(m.Layout, m.RollAdvice)
	}
	return fmt.Sprintf(" (%s of segments %s)", size(most.bytes), text)
}

// LastSegments explains why active segments stay local, and names the broker setting that makes
// them smaller. advice is [status.Status.RollAdvice].
func LastSegments(kind, advice string) string {
	text := "the active segment of a partition is never evicted"
	b, err := layout.Find(layout.Kind(kind), 0)
	switch {
	case advice != "":
		return text + "; " + advice
	case err != nil || b.SizeSetting() == "":
		return text
	}
	names := b.SizeSetting()
	if b.SealSetting() != "" {
		names += " or " + b.SealSetting()
	}
	return text + fmt.Sprintf("; a smaller %s on the largest topics keeps less data local", names)
}
