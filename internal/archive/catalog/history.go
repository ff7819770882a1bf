package catalog

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"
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
		if !other.has(h.at(e.Start), e.Start) {
			offset = min(offset, e.Start)
		}
	}
	return offset, offset != Unbounded
}

// mergeHistories returns the history that ends in the highest epoch. Each witness is a part of one
// replica's history; those of diverged replicas drop out because no later epoch builds on theirs.
func mergeHistories(witnesses [][]Epoch) history {
	// A replica raises the start of its first entry when it deletes records, so the lowest counts.
	starts := map[int32]uint64{}
	before := map[int32]int32{}
	top := int32(unknownEpoch)
	for _, w := range witnesses {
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

// decideHistory merges all epochs, and reports the replicas between which epochs cannot decide.
func (m *merge) decideHistory() {
	for i, r := range m.replicas {
		for _, one := range r.reports {
			m.witnesses = append(m.witnesses, one.epochs)
		}
		for _, other := range m.replicas[:i] {
			m.compare(r, other)
		}
		if r.volume.Running && r.volume != m.q.Volume && r.serves() {
			m.Running = append(m.Running, r.volume)
		}
	}
	m.history = mergeHistories(m.witnesses)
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
func (m *merge) compare(a, b *replica) {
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
		a.suspect, b.suspect = a != m.own, b != m.own
		m.add(Conflict, from, Unbounded, "volumes %s and %s may have different records from offset %d on: %s. If one of them is a drill or a copied disk, unmount it and remove it with `tierfs gc`",
			min(a.volume.Name, b.volume.Name), max(a.volume.Name, b.volume.Name), from, why)
	}
	twins := a.volume.sameNode(b.volume) && !a.future && !b.future
	moved := !a.volume.sameLogDir(b.volume) && lower.last() == higher.last()
	switch {
	case twins && a.volume.Running && b.volume.Running && !moved:
		conflict("both are running as node " + a.volume.Node)
	case twins && parted && a.manifest != nil && a.manifest.Next > from && x.at.compare(y.at) > 0 && a.volume.Seen.After(b.volume.Seen):
		conflict("node " + a.volume.Node + " continued an older leader epoch after it had seen a newer one")
	case len(lower) > 1 && slices.ContainsFunc(higher[1:], func(e Epoch) bool { return e.Epoch == lower.last().Epoch && e.Start != lower.last().Start }):
		conflict(fmt.Sprintf("leader epoch %d begins at different offsets", lower.last().Epoch))
	}
}

// decideStart sets the log start offset: the highest that a replica recorded on the history.
func (m *merge) decideStart() {
	known, exact := m.q.Start != nil, m.q.Start != nil
	if known {
		m.Start = *m.q.Start
	}
	for _, r := range m.replicas {
		if r.suspect {
			continue
		}
		for i, one := range r.reports {
			known = m.raiseStart(one.start, one.epochs) || known
			if i == 0 && r.listed { // the checkpoints are of this directory
				raised := m.raiseStart(max(one.start, r.logStart), one.epochs)
				known = known || raised
				exact = exact || raised && !r.stray
				if r.watermark > 0 && m.history.has(history(one.epochs).at(r.watermark-1), r.watermark-1) {
					m.Watermark = max(m.Watermark, r.watermark)
				}
			}
		}
	}
	if m.raiseStartFromTails() {
		known, exact = true, true
	}
	m.StartKnown = known
	if !known && len(m.segments) > 0 {
		m.Start = Unbounded
		for _, s := range m.segments {
			if m.history.has(s.epoch, s.End) {
				m.Start = min(m.Start, s.Start)
			}
		}
		if m.Start == Unbounded {
			m.Start = 0
		}
	}
	for _, one := range m.removed { // a lower bound, because the replica may have moved long ago
		m.raiseStart(one.start, one.epochs)
	}
	if m.q.KeepStart {
		m.Start = *m.q.Start
	}
	unlisted := m.unlisted()
	hinted := m.hintedStart()
	rewound := m.rewoundStart()
	switch {
	case len(m.segments) == 0:
	case !known:
		m.add(UnknownStart, 0, Unbounded, "the log begins at offset %d, and no manifest records the broker's log start offset. "+
			"Compare with `kafka-get-offsets.sh --time earliest`: if that offset is lower, remove "+
			"the directory through the mount before the broker starts, so that Kafka copies the partition", m.Start)
	case !exact:
		m.add(UnknownStart, m.Start, Unbounded, "the log begins at offset %d; no volume manifest records whether later records had been deleted with DeleteRecords", m.Start)
	case unlisted != nil:
		m.add(UnknownStart, m.Start, Unbounded, "the log begins at offset %d, but volume %s no longer has any of its segments in the store: the records may have been deleted", m.Start, unlisted.Name)
	case hinted > m.Start:
		m.add(UnknownStart, m.Start, hinted-1, "offsets %d to %d may have been deleted: a broker's leader epochs "+
			"begin after them, but no volume manifest has such a log start offset", m.Start, hinted-1)
	case rewound > m.Start:
		m.add(UnknownStart, m.Start, rewound-1, "offsets %d to %d may have been deleted: an empty replica began after them, "+
			"but a replica that was described later has them", m.Start, rewound-1)
	}
}

// hintedStart returns the highest offset at which the epochs of an upload or of a partition manifest
// begin, unless the volume's own manifest has those epochs too. Kafka advances that offset with the
// log start, while the volume manifest, which has the checkpoint, may be older, lost or in the old
// format. The offset is only a hint, because deleting the epoch file has the same effect.
func (m *merge) hintedStart() (start uint64) {
	for _, epochs := range m.hints() {
		if m.startsOnHistory(epochs.first(), epochs) {
			start = max(start, epochs.first())
		}
	}
	return start
}

// hints returns the epochs that hintedStart considers. None of them is empty.
func (m *merge) hints() (all []history) {
	for _, s := range m.segments {
		if s.trimmedEpochs != nil {
			all = append(all, s.trimmedEpochs)
		}
	}
	for _, r := range m.replicas {
		if r.manifest == nil || r.suspect {
			continue
		}
		epochs := history(epochsIn(r.manifest.Files))
		if len(epochs) > 0 && (r.state == nil || history(r.state.epochs).first() < epochs.first()) {
			all = append(all, epochs)
		}
	}
	return all
}

// unlisted returns a volume whose manifest, in the old format, lists the partition without an
// upload and is newer than all replicas' manifests. Such a volume does not record where its log
// begins.
func (m *merge) unlisted() *Volume {
	for _, v := range m.c.volumes {
		newer := func(r *replica) bool { return r.at.compare(v.described) >= 0 }
		if v.checkpointOnly[m.Name] && m.mayUse(v) && !slices.ContainsFunc(m.replicas, newer) {
			return v
		}
	}
	return nil
}

// raiseStart raises the log start to a replica's, and reports whether that was on the history.
func (m *merge) raiseStart(start uint64, epochs history) bool {
	if !m.startsOnHistory(start, epochs) {
		return false
	}
	m.Start = max(m.Start, start)
	return true
}

// startsOnHistory reports whether the records that a replica has deleted may be those of the history.
func (m *merge) startsOnHistory(start uint64, epochs history) bool {
	if start == 0 {
		return true
	}
	if len(epochs) == 0 {
		return !m.rewoundBelow(start)
	}
	if before := epochs.at(start - 1); before != unknownEpoch {
		return m.history.has(before, start-1)
	}
	// The replica has dropped the entry of the last deleted record, and kept only the next.
	next := epochs[0]
	return m.history.has(next.Epoch, start-1) || m.history.has(next.Epoch, max(start, next.Start)) || m.mayEndAt(next.Epoch, start)
}

// DivergesAt compares the log's history with a replica's leader-epoch-checkpoint. It returns the
// first offset at which they differ, or Unbounded, and whether the replica has seen the later
// epoch.
func (l *Log) DivergesAt(checkpoint []byte) (offset uint64, newer bool) {
	other, _ := ParseEpochs(checkpoint) // without epochs nothing differs
	offset, _ = l.history.divergesAt(other)
	return offset, history(other).last().Epoch > l.history.last().Epoch
}

// mayEndAt reports whether an epoch that the history lacks may have ended at an offset. A replica
// that has deleted all records of its last epoch no longer shows where that epoch began, so the
// history omits it, unless a witness says which epoch came before the next one. Such a witness also
// omits an epoch without records, so it does not count if the history's own epochs are trimmed there.
func (m *merge) mayEndAt(epoch int32, offset uint64) bool {
	following := m.history.at(offset)
	if epoch <= m.history.at(offset-1) || epoch >= following {
		return false
	}
	omits := func(w []Epoch) bool {
		i := slices.IndexFunc(w, func(e Epoch) bool { return e.Epoch == following })
		return i > 0 && w[i-1].Epoch != epoch
	}
	trimmed := func(h history) bool { return h.first() >= offset && m.history.at(h.first()) == h[0].Epoch }
	return !slices.ContainsFunc(m.witnesses, omits) || slices.ContainsFunc(m.hints(), trimmed)
}

// reports returns all that the manifests and the tail indexes say about the replicas' logs.
func (m *merge) reports() []*report {
	all := slices.Clone(m.removed)
	for _, r := range m.replicas {
		all = append(all, r.reports...)
	}
	for _, t := range m.tails {
		all = append(all, &report{at: t.view.at, start: t.Start, epochs: t.epochs})
	}
	return all
}

// rewoundBelow reports whether the history may have been written below the start of an empty replica,
// after an unclean election. Such a replica has no leader epochs, so only the order of the reports
// can tell: the epoch before its start first appears later, and with records below that start.
func (m *merge) rewoundBelow(start uint64) (rewound bool) {
	reports := m.reports()
	var since time.Time
	for _, one := range reports {
		if len(one.epochs) == 0 && one.start == start && (since.IsZero() || one.since().Before(since)) {
			since = one.since()
		}
	}
	epoch := m.history.at(start - 1)
	if since.IsZero() || epoch == unknownEpoch {
		return false
	}
	for _, one := range reports {
		epochs := history(one.epochs)
		if epochs.last().Epoch < epoch {
			continue
		}
		if !one.at.written.After(since) {
			return false
		}
		rewound = rewound || epochs.at(start-1) == epoch
	}
	return rewound
}

// rewoundStart returns the highest start of an empty replica that does not count, or 0.
func (m *merge) rewoundStart() (start uint64) {
	for _, one := range m.reports() {
		if len(one.epochs) == 0 && one.start > start && m.rewoundBelow(one.start) {
			start = one.start
		}
	}
	return start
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
