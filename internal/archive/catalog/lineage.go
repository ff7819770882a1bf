package catalog

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tierfs/tierfs/internal/format/tail"
)

// mergeEpochs returns the lineage that ends in the highest epoch. Each part comes from one
// replica's lineage; those of diverged replicas drop out because no later epoch builds on theirs.
// For example, [1:0 2:20] and [1:0 3:15] merge to [1:0 3:15].
func mergeEpochs(parts []tail.Epochs) tail.Epochs {
	// A replica raises the start of its first entry when it deletes records, so the lowest counts.
	starts := map[int32]uint64{}
	before := map[int32]int32{}
	top := int32(tail.NoEpoch)
	for _, w := range parts {
		for i, e := range w {
			if start, ok := starts[e.Epoch]; !ok || e.Start < start {
				starts[e.Epoch] = e.Start
			}
			// An epoch without records must not hide the one that another part has before e.
			if i > 0 && w[i-1].Epoch < e.Epoch && w[i-1].Start < e.Start {
				before[e.Epoch] = max(before[e.Epoch], w[i-1].Epoch)
			}
			top = max(top, e.Epoch)
		}
	}
	var h tail.Epochs
	for epoch := top; epoch != tail.NoEpoch; {
		h = append(h, tail.Epoch{Epoch: epoch, Start: starts[epoch]})
		previous, witnessed := before[epoch]
		if !witnessed || starts[previous] >= starts[epoch] {
			previous = tail.NoEpoch
			for e, start := range starts {
				if e < epoch && start < starts[epoch] {
					previous = max(previous, e)
				}
			}
		}
		epoch = previous
	}
	slices.Reverse(h)
	return h
}

// decideLineage merges all epochs, and reports the replicas between which epochs cannot decide.
func (inv *inventory) decideLineage() {
	for i, r := range inv.replicas {
		for _, one := range r.reports {
			inv.lineageParts = append(inv.lineageParts, one.epochs)
		}
		for _, other := range inv.replicas[:i] {
			inv.reportConflict(r, other)
		}
		if r.volume.Running && r.volume != inv.q.Volume && r.serves() {
			inv.Running = append(inv.Running, r.volume)
		}
	}
	inv.lineage = mergeEpochs(inv.lineageParts)
	inv.undoOverwrite()
}

// newest returns the replica's latest report, or nil.
func (r *replica) newest() *report {
	reports := r.reports
	if r.indexed != nil {
		reports = append(slices.Clone(reports), r.indexed)
	}
	if len(reports) == 0 {
		return nil
	}
	return slices.MaxFunc(reports, func(a, b *report) int { return a.at.compare(b.at) })
}

// reportConflict reports two replicas that cannot both be of one cluster. One of them is a clone that the
// store does not mark as one, and its higher epochs must not win.
func (inv *inventory) reportConflict(a, b *replica) {
	x, y := a.newest(), b.newest()
	if x == nil || y == nil || !a.serves() || !b.serves() {
		return
	}
	if x.epochs.Last().Epoch > y.epochs.Last().Epoch {
		a, b, x, y = b, a, y, x
	}
	lower, higher := x.epochs, y.epochs
	// Kafka has not copied the log of a copied disk, so the cleaner explains no difference there.
	mayBeCopy := inv.isCompacted() && !a.volume.sameLogDir(b.volume)
	from := divergence(lower, higher, mayBeCopy)
	parted := from != Unbounded
	if !parted {
		from = 0
	}
	conflict := func(why string) {
		a.suspect, b.suspect = a != inv.own, b != inv.own
		inv.add(Conflict, from, Unbounded, "volumes %s and %s may have different records from offset %d on: %s. If one of them is a clone or a copied disk, unmount it and remove it with `tierfs gc --from STORE VOLUME`",
			min(a.volume.Name, b.volume.Name), max(a.volume.Name, b.volume.Name), from, why)
	}
	twins := a.volume.sameNode(b.volume) && !a.future && !b.future
	moved := !a.volume.sameLogDir(b.volume) && lower.Last() == higher.Last()
	replaced := a.volume.succeeds(b.volume) || b.volume.succeeds(a.volume)
	hasDivergedRecords := parted && a.manifest != nil && a.manifest.Next > from
	lowerIsNewer := x.at.compare(y.at) > 0 && a.volume.Seen.After(b.volume.Seen)
	beginsElsewhere := func(e tail.Epoch) bool { return e.Epoch == lower.Last().Epoch && e.Start != lower.Last().Start }
	switch {
	case twins && a.volume.Running && b.volume.Running && !moved && !replaced:
		conflict("both are running as node " + a.volume.Node)
	case twins && hasDivergedRecords && lowerIsNewer:
		conflict("node " + a.volume.Node + " continued an older leader epoch after it had seen a newer one")
	case !mayBeCopy && len(lower) > 1 && slices.ContainsFunc(higher[1:], beginsElsewhere):
		conflict(fmt.Sprintf("leader epoch %d begins at different offsets", lower.Last().Epoch))
	}
}

// succeeds reports whether v is a separately formatted disk that was mounted after the last write of
// old. If one broker has a partition on both, v has replaced old, whose mount has died with a recent
// heartbeat. A copy of a disk has the same directory id, and a running mount soon writes again.
func (v *Volume) succeeds(old *Volume) bool {
	formatted := v.logDir != "" && old.logDir != "" && v.logDir != old.logDir
	return formatted && v.claimed.After(old.claimed) && !old.Seen.After(v.claimed)
}

// DivergesAt compares the log's lineage with a replica's leader-epoch-checkpoint. It returns the
// first offset at which they differ, or Unbounded, and whether the replica has seen the later
// epoch.
func (l *Log) DivergesAt(checkpoint []byte) (offset uint64, newer bool) {
	other, _ := ParseEpochs(checkpoint) // without epochs nothing differs
	offset = divergence(l.lineage, other, l.Compacted)
	return offset, other.Last().Epoch > l.lineage.Last().Epoch
}

// ErrEpochs reports text that is not a leader-epoch-checkpoint.
var ErrEpochs = errors.New("not a leader epoch checkpoint")

// ParseEpochs parses a leader-epoch-checkpoint: the version 0, the number of entries, and one line
// for each entry, ascending.
func ParseEpochs(b []byte) (tail.Epochs, error) {
	lines := strings.Split(strings.TrimSpace(string(b)), "\n")
	if len(lines) < 2 || lines[0] != "0" || lines[1] != strconv.Itoa(len(lines)-2) {
		return nil, ErrEpochs
	}
	return parseEntries(lines[2:], " ")
}

// parseEpochList parses the epochs in an object's metadata or in a history manifest. It returns nil for
// anything else: the batches have the same epochs.
func parseEpochList(value string) tail.Epochs {
	epochs, _ := parseEntries(strings.Split(value, ","), ":")
	return epochs
}

// FormatEpochList returns epochs in the form "0:0,1:20".
func FormatEpochList(epochs tail.Epochs) string {
	var entries []string
	for _, e := range epochs {
		entries = append(entries, fmt.Sprintf("%d:%d", e.Epoch, e.Start))
	}
	return strings.Join(entries, ",")
}

func parseEntries(entries []string, separator string) (out tail.Epochs, err error) {
	for _, entry := range entries {
		left, right, _ := strings.Cut(entry, separator)
		epoch, errEpoch := strconv.ParseUint(left, 10, 31)
		start, errStart := strconv.ParseUint(right, 10, 63)
		last := out.Last()
		ascends := int32(epoch) > last.Epoch && start >= last.Start
		if errEpoch != nil || errStart != nil || !ascends {
			return nil, fmt.Errorf("%w: %q", ErrEpochs, entry)
		}
		out = append(out, tail.Epoch{Epoch: int32(epoch), Start: start})
	}
	return out, nil
}

// FormatEpochs is the inverse of [ParseEpochs].
func FormatEpochs(epochs tail.Epochs) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "0\n%d\n", len(epochs))
	for _, e := range epochs {
		fmt.Fprintf(&b, "%d %d\n", e.Epoch, e.Start)
	}
	return b.Bytes()
}
