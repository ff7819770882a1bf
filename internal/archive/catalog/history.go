package catalog

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strconv"
	"strings"
)

// Epoch is one entry of Kafka's leader-epoch-checkpoint: the first offset written in a leader epoch.
type Epoch struct {
	Epoch int32
	Start uint64
}

const unknownEpoch = -1

// history is a list of epochs, ascending in both fields. Two logs that have the same epoch at an
// offset have the same records up to there, because only one leader writes in an epoch.
type history []Epoch

// at returns the epoch of an offset, or unknownEpoch for one before the first entry.
func (h history) at(offset uint64) int32 {
	i := sort.Search(len(h), func(i int) bool { return h[i].Start > offset })
	if i == 0 {
		return unknownEpoch
	}
	return h[i-1].Epoch
}

// has reports whether a record of that epoch and offset may be on the history.
func (h history) has(epoch int32, offset uint64) bool {
	own := h.at(offset)
	return epoch == unknownEpoch || own == unknownEpoch || own == epoch
}

// omitsAt reports whether an epoch is between those of an offset and of the offset before it.
func (h history) omitsAt(epoch int32, offset uint64) bool {
	return h.at(offset-1) < epoch && epoch < h.at(offset)
}

// first returns the offset of the first entry, or 0.
func (h history) first() uint64 {
	if len(h) == 0 {
		return 0
	}
	return h[0].Start
}

func (h history) last() Epoch {
	if len(h) == 0 {
		return Epoch{Epoch: unknownEpoch}
	}
	return h[len(h)-1]
}

// divergesAt returns the first offset at which two histories differ; ok is false if they do not.
func (h history) divergesAt(other history) (offset uint64, ok bool) {
	offset = Unbounded
	for _, e := range slices.Concat(h, other) {
		if !other.has(h.at(e.Start), e.Start) || h.excludes(e) || other.excludes(e) {
			offset = min(offset, e.Start)
		}
	}
	return offset, offset != Unbounded
}

// excludes reports whether an epoch begins before the history's first entry, and is too high for the
// records there.
func (h history) excludes(e Epoch) bool { return e.Start < h.first() && e.Epoch > h[0].Epoch }

// mergeHistories returns the history that ends in the highest epoch. Each part comes from one
// replica's history; those of diverged replicas drop out because no later epoch builds on theirs.
func mergeHistories(parts [][]Epoch) history {
	// A replica raises the start of its first entry when it deletes records, so the lowest counts.
	starts := map[int32]uint64{}
	before := map[int32]int32{}
	top := int32(unknownEpoch)
	for _, w := range parts {
		for i, e := range w {
			if start, ok := starts[e.Epoch]; !ok || e.Start < start {
				starts[e.Epoch] = e.Start
			}
			if i > 0 && w[i-1].Epoch < e.Epoch {
				before[e.Epoch] = max(before[e.Epoch], w[i-1].Epoch)
			}
			top = max(top, e.Epoch)
		}
	}
	var h history
	for epoch := top; epoch != unknownEpoch; {
		h = append(h, Epoch{epoch, starts[epoch]})
		previous, witnessed := before[epoch]
		if !witnessed || starts[previous] >= starts[epoch] {
			previous = unknownEpoch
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

// timeline decides the history and the log start offset of a Kafka log.
type timeline struct{ *inventory }

// decideHistory merges all epochs, and reports the replicas between which epochs cannot decide.
func (tl *timeline) decideHistory() {
	for i, r := range tl.replicas {
		for _, one := range r.reports {
			tl.historyParts = append(tl.historyParts, one.epochs)
		}
		for _, other := range tl.replicas[:i] {
			tl.compare(r, other)
		}
		if r.volume.Running && r.volume != tl.q.Volume && r.serves() {
			tl.Running = append(tl.Running, r.volume)
		}
	}
	tl.history = mergeHistories(tl.historyParts)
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

// compare reports two replicas that cannot both be of one cluster. One of them is a clone that the
// store does not mark as one, and its higher epochs must not win.
func (tl *timeline) compare(a, b *replica) {
	x, y := a.newest(), b.newest()
	if x == nil || y == nil || !a.serves() || !b.serves() {
		return
	}
	if history(x.epochs).last().Epoch > history(y.epochs).last().Epoch {
		a, b, x, y = b, a, y, x
	}
	lower, higher := history(x.epochs), history(y.epochs)
	from, parted := lower.divergesAt(higher)
	if !parted {
		from = 0
	}
	conflict := func(why string) {
		a.suspect, b.suspect = a != tl.own, b != tl.own
		tl.add(Conflict, from, Unbounded, "volumes %s and %s may have different records from offset %d on: %s. If one of them is a drill or a copied disk, unmount it and remove it with `tierfs gc --from STORE VOLUME`",
			min(a.volume.Name, b.volume.Name), max(a.volume.Name, b.volume.Name), from, why)
	}
	twins := a.volume.sameNode(b.volume) && !a.future && !b.future
	moved := !a.volume.sameLogDir(b.volume) && lower.last() == higher.last()
	replaced := a.volume.succeeds(b.volume) || b.volume.succeeds(a.volume)
	switch {
	case twins && a.volume.Running && b.volume.Running && !moved && !replaced:
		conflict("both are running as node " + a.volume.Node)
	case twins && parted && a.manifest != nil && a.manifest.Next > from && x.at.compare(y.at) > 0 && a.volume.Seen.After(b.volume.Seen):
		conflict("node " + a.volume.Node + " continued an older leader epoch after it had seen a newer one")
	case len(lower) > 1 && slices.ContainsFunc(higher[1:], func(e Epoch) bool { return e.Epoch == lower.last().Epoch && e.Start != lower.last().Start }):
		conflict(fmt.Sprintf("leader epoch %d begins at different offsets", lower.last().Epoch))
	}
}

// succeeds reports whether v is a separately formatted disk that was mounted after the last write of
// old. If one broker has a partition on both, v has replaced old, whose mount has died with a recent
// heartbeat. A copy of a disk has the same directory id, and a running mount soon writes again.
func (v *Volume) succeeds(old *Volume) bool {
	formatted := v.logDir != "" && old.logDir != "" && v.logDir != old.logDir
	return formatted && v.claimed.After(old.claimed) && !old.Seen.After(v.claimed)
}

// DivergesAt compares the log's history with a replica's leader-epoch-checkpoint. It returns the
// first offset at which they differ, or Unbounded, and whether the replica has seen the later
// epoch.
func (l *Log) DivergesAt(checkpoint []byte) (offset uint64, newer bool) {
	other, _ := ParseEpochs(checkpoint) // without epochs nothing differs
	offset, _ = l.history.divergesAt(other)
	return offset, history(other).last().Epoch > l.history.last().Epoch
}

// ErrEpochs reports text that is not a leader-epoch-checkpoint.
var ErrEpochs = errors.New("not a leader epoch checkpoint")

// ParseEpochs parses a leader-epoch-checkpoint: the version 0, the number of entries, and one line
// for each entry, ascending.
func ParseEpochs(b []byte) ([]Epoch, error) {
	lines := strings.Split(strings.TrimSpace(string(b)), "\n")
	if len(lines) < 2 || lines[0] != "0" || lines[1] != strconv.Itoa(len(lines)-2) {
		return nil, ErrEpochs
	}
	return parseEntries(lines[2:], " ")
}

// parseEpochList parses the epochs in an object's metadata. It returns nil for anything else: the
// batches have the same epochs.
func parseEpochList(value string) []Epoch {
	epochs, _ := parseEntries(strings.Split(value, ","), ":")
	return epochs
}

func parseEntries(entries []string, separator string) (out []Epoch, err error) {
	for _, entry := range entries {
		left, right, _ := strings.Cut(entry, separator)
		epoch, errEpoch := strconv.ParseUint(left, 10, 31)
		start, errStart := strconv.ParseUint(right, 10, 63)
		if last := history(out).last(); errEpoch != nil || errStart != nil || int32(epoch) <= last.Epoch || start < last.Start {
			return nil, fmt.Errorf("%w: %q", ErrEpochs, entry)
		}
		out = append(out, Epoch{int32(epoch), start})
	}
	return out, nil
}

// FormatEpochs is the inverse of [ParseEpochs].
func FormatEpochs(epochs []Epoch) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "0\n%d\n", len(epochs))
	for _, e := range epochs {
		fmt.Fprintf(&b, "%d %d\n", e.Epoch, e.Start)
	}
	return b.Bytes()
}
