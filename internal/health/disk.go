package health

import (
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/tier"
)

// freeable is how many bytes `tierfs evict --all` can free now.
func (m mount) freeable() int64 {
	free := m.Bytes["local"]
	for _, kept := range m.NotEvictableBytes {
		free -= kept
	}
	return max(free, 0)
}

// littleFreeable is too little to name the command that frees it.
const littleFreeable = 64 << 20

func diskFull(m mount) finding {
	if !m.Disk.Full {
		return finding{}
	}
	if m.Disk.FullWhy == "read-only file system" {
		return finding{
			problem: "the broker's writes fail: the disk of " + m.Source + " has become read-only",
			cure:    "`dmesg` says why, mostly a broken disk; repair it and mount it again, then start tierfs and the broker again",
		}
	}
	f := finding{problem: fmt.Sprintf("the broker's writes fail: %s on the disk of %s (%s free)", m.Disk.FullWhy, m.Source, size(m.Disk.Available))}
	switch free := m.freeable(); {
	case m.Paused:
		f.cure = m.command("resume") + " lets tierfs free the disk again; then start the broker again if it has stopped"
	case free > littleFreeable && m.Store.Reachable && m.Owner:
		f.cure = fmt.Sprintf("%s frees up to %s; then start the broker again if it has stopped", m.command("evict --all"), size(free))
	default:
		f.cure = "delete what is not the broker's from this disk, or make it larger" + m.alsoBecause() + "; then start the broker again if it has stopped"
	}
	return f
}

func diskHigh(m mount) finding {
	d := m.Disk
	if d.Full || d.HighPercent <= 0 || d.Size == 0 || d.UsedPercent() <= float64(d.HighPercent) {
		return finding{}
	}
	f := finding{problem: fmt.Sprintf("the disk of %s is %.0f %% full, above disk_high_percent = %d; %s are free", m.Source, d.UsedPercent(), d.HighPercent, size(d.Available))}
	switch {
	case m.Paused:
		f.cure = m.command("resume") + " lets tierfs free the disk"
	case m.freeable() > littleFreeable && m.Store.Reachable && m.Owner:
		f.cure = "tierfs is evicting the oldest segments; nothing is to be done if the number falls"
	default:
		f.cure = "make the disk larger, or delete what is not the broker's from it" + m.alsoBecause()
	}
	return f
}

// whyKept says for reasons that somebody can do something about what that is.
var whyKept = map[string]string{
	string(tier.ReasonActive):     "are being written",
	string(tier.ReasonNotYet):     "are not in the store yet",
	string(tier.ReasonAway):       "can go when the store answers",
	string(layout.RecoveryPoint):  "wait for the broker's next checkpoint",
	string(layout.HighWatermark):  "wait for a replica that is behind",
	string(layout.Compaction):     "are of compacted topics, which always stay",
	string(layout.InternalTopic):  "are of the broker's internal topics, which always stay",
	"tiered storage is off":       "are of topics with tiered_storage = false",
	string(tier.ReasonLeft):       "are of topics whose tiering was ended",
	string(tier.ReasonArchived):   "have objects in an archive class",
	string(tier.ReasonNotWhole):   "are damaged",
	string(tier.ReasonHiddenFile): "have lost their .tierfs-partition",
	string(tier.ReasonBounds):     "wait until the broker's checkpoints can be read",
	string(tier.ReasonTooLarge):   "are larger than the store takes",
	string(tier.ReasonFloor):      "are behind one that is not in the store yet",
	"upload fails":                "cannot be uploaded",
	string(tier.ReasonQuarantine): "are quarantined",
	string(layout.Future):         "are copies for another log directory",
	string(tier.ReasonUnsent):     "may have writes that the kernel has not sent yet",
	string(layout.Deleted):        "are about to be deleted by the broker",
	string(tier.ReasonLinked):     "have more than one hard link",
	string(tier.ReasonLost):       "have lost their objects and are uploaded again",
	string(tier.ReasonChanged):    "have changed since their upload and are uploaded again",
	string(tier.ReasonHiddenName): "are in directories with a name that old versions of tierfs do not see",
	string(layout.Stray):          "are of replicas that the cluster does not know",
	string(layout.Fenced):         "are of damaged partitions that the broker has set aside",
	string(tier.ReasonWriting):    "are being written",
	string(tier.ReasonStart):      "have an index that is missing or does not fit",
	string(tier.ReasonSideFile):   "have an index that is being written",
	string(tier.ReasonNoPlace):    "have a directory where their record belongs",
	string(layout.Gap):            "have a gap in their offsets",
	string(layout.Overlap):        "overlap with the next segment",
}

// alsoBecause says which segments take most of the disk and cannot go; "" if they are few.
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
		text = "stay: " + most.why
	case most.why == string(tier.ReasonActive):
		text += ": " + LastSegments(m.Layout)
	}
	return fmt.Sprintf(" (%s of segments %s)", size(most.bytes), text)
}

// LastSegments says why active segments stay local, and which setting of a layout's broker makes them smaller.
func LastSegments(kind string) string {
	text := "the last segment of a partition never leaves"
	if b, err := layout.Find(layout.Kind(kind), 0); err == nil && b.SizeSetting() != "" {
		text += fmt.Sprintf("; a smaller %s of the largest topics keeps less", b.SizeSetting())
	}
	return text
}
