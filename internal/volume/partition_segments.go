package volume

import (
	"slices"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/metrics/status"
)

// These methods of a Partition search its segments for work.

// NotUploaded returns the segments in ascending order, beginning with the oldest one that does not
// count as uploaded (see [Segment.CountsAsUploaded]). Its cost does not depend on the number of
// earlier segments.
func (p *Partition) NotUploaded() []Segment {
	return p.segmentsAfterPrefix(uploadedPrefix, Segment.CountsAsUploaded)
}

// uploadedBelow returns the base offset of the oldest segment that awaits its upload, or limit if
// that is lower. A quarantined or oversized segment awaits none, so that a recovery reports it as a
// gap instead of ending the log there.
func (p *Partition) uploadedBelow(limit uint64) uint64 {
	p.table.mu.RLock()
	end, _ := p.segments.find(limit)
	first := min(p.segments.prefixLen(uploadedPrefix), end)
	earlier := slices.Clone(p.segments.entries[first:end])
	p.table.mu.RUnlock()
	for _, e := range earlier {
		if e.file.State() != Local {
			continue
		}
		use, err := e.file.Usage() // it fails if the broker has deleted the segment
		if err == nil && use.Size > 0 && use.Size <= maxObject {
			return e.start
		}
	}
	return limit
}

// NotRemote returns the segments in ascending order, beginning with the oldest one that is neither
// remote nor empty. It omits local segments whose object is archived. Its cost does not depend on
// the number of earlier segments.
func (p *Partition) NotRemote() []Segment {
	segs := p.segmentsAfterPrefix(remotePrefix, func(s Segment) bool { return s.State == Remote || s.Empty })
	return slices.DeleteFunc(segs, func(s Segment) bool { return s.State == Uploaded && s.File.Archived() })
}

// segmentsAfterPrefix extends a prefix over the following segments for which done is true, and
// returns the remaining segments.
func (p *Partition) segmentsAfterPrefix(which int, done func(Segment) bool) []Segment {
	p.table.mu.RLock()
	first, version := p.segments.prefixLen(which), p.segments.version
	entries := slices.Clone(p.segments.entries[first:])
	p.table.mu.RUnlock()
	segs := snapshotSegments(entries)
	n := 0
	for n < len(segs) && done(segs[n]) {
		n++
	}
	if n > 0 {
		p.extendPrefix(which, first+n, version)
	}
	return segs[n:]
}

// extendPrefix extends a prefix to the given length, unless a segment may have changed since the
// caller read version.
func (p *Partition) extendPrefix(which, to, version int) {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	if p.segments.version == version {
		p.segments.prefixes[which] = max(p.segments.prefixes[which], to)
	}
}

// Survey returns the tally of the remote segments, and all other segments in ascending order.
func (p *Partition) Survey() (Tally, []Segment) {
	p.table.mu.RLock()
	t := p.segments.tally
	first := p.segments.prefixes[remotePrefix]
	if p.segments.hasEmpty { // empty segments are in the prefix, but not in the tally
		first = 0
	}
	var others []entryWithNext
	for i := first; i < len(p.segments.entries); i++ {
		if p.segments.entries[i].tallied.size > 0 {
			continue
		}
		others = append(others, withNext(p.segments.entries, i))
	}
	p.table.mu.RUnlock()
	t.Local = t.Segments * p.table.disk.BlockSize
	out := make([]Segment, len(others))
	for i, n := range others {
		out[i] = n.snapshot()
	}
	return t, out
}

// Evictable returns why a segment of the partition must stay local now, or "" if it may be evicted.
// It consults only the segment table, and [Transfers.Evict] also checks for hard links and changes.
// Calling it for every segment of a partition takes linear time in total.
func (p *Partition) Evictable(start uint64, bounds layout.Bounds) layout.Reason {
	var buf [8]segmentEntry
	p.table.mu.RLock()
	reason := p.reasonLocal()
	floor := p.segments.prefixLen(uploadedPrefix)
	version := p.segments.version
	i, ok := p.segments.find(start)
	earlier := buf[:0]
	var own, next segmentEntry
	if ok {
		own = p.segments.entries[i]
		earlier = append(earlier, p.segments.entries[min(floor, i):i]...)
	}
	active := i+1 >= len(p.segments.entries)
	if !active {
		next = p.segments.entries[i+1]
	}
	p.table.mu.RUnlock()
	switch {
	case reason != "":
		return reason
	case !ok:
		return status.ReasonGone
	case active:
		return status.ReasonActive
	}
	n := 0
	for n < len(earlier) && earlier[n].countsAsUploaded() {
		n++
	}
	if n > 0 {
		p.extendPrefix(uploadedPrefix, floor+n, version)
	}
	if n < len(earlier) {
		return status.ReasonFloor
	}
	if own.isEmpty() {
		return status.ReasonEmpty
	}
	switch own.file.State() {
	case Local:
		return status.ReasonNotYet
	case Quarantined:
		return status.ReasonQuarantine
	case Evicting, Remote, Rehydrating:
		return status.ReasonRemote
	}
	if own.file.Archived() {
		return status.ReasonArchived
	}
	return p.BlockedBy(bounds, next.start)
}

// evictionBlocker is the part of Evictable that does not need the locks of other files.
func (p *Partition) evictionBlocker(start uint64, bounds layout.Bounds) layout.Reason {
	p.table.mu.RLock()
	defer p.table.mu.RUnlock()
	i, ok := p.segments.find(start)
	switch reason := p.reasonLocal(); {
	case reason != "":
		return reason
	case !ok:
		return status.ReasonGone
	case i+1 >= len(p.segments.entries):
		return status.ReasonActive
	}
	return p.blockedBy(bounds, p.segments.entries[i+1].start)
}

// uploadBlocker returns why the partition rules out an upload of a segment that was listed earlier, or "".
func (p *Partition) uploadBlocker(s Segment) layout.Reason {
	p.table.mu.RLock()
	defer p.table.mu.RUnlock()
	if p.cleaner.uploaded && len(p.cleaner.swaps) > 0 {
		return status.ReasonSidecar // during a swap, the sidecar files may belong to another segment
	}

	entries := p.segments.entries
	i, ok := p.segments.find(s.Start)
	if !ok || entries[i].file != s.File {
		return status.ReasonGone
	}

	// A follower may have truncated its log, and filled the same file with other records. Against the
	// listed end, those would count as corrupt.
	if i+1 == len(entries) || entries[i+1].start != s.Next {
		return status.ReasonChanged
	}
	return ""
}

// sealedAt returns the tick at which a segment was sealed, or the reason why there is no such
// sealed segment.
func (p *Partition) sealedAt(start uint64) (int64, layout.Reason) {
	p.table.mu.RLock()
	defer p.table.mu.RUnlock()
	i, ok := p.segments.find(start)
	switch {
	case !ok:
		return 0, status.ReasonGone
	case i+1 >= len(p.segments.entries):
		return 0, status.ReasonActive
	}
	return p.segments.entries[i+1].addedTick, ""
}

// filesAfter returns up to limit segments after a base offset, in ascending order. p may be nil.
func (p *Partition) filesAfter(start uint64, limit int) []*File {
	if p == nil {
		return nil
	}
	p.table.mu.RLock()
	defer p.table.mu.RUnlock()
	at, found := p.segments.find(start)
	if found {
		at++
	}
	rest := p.segments.entries[at:]
	rest = rest[:min(len(rest), limit)]
	files := make([]*File, len(rest))
	for i, e := range rest {
		files[i] = e.file
	}
	return files
}

// unsettledStarts returns the base offsets of the last segments, which log recovery or a truncation
// may still reach.
func (p *Partition) unsettledStarts(bounds layout.Bounds) (starts []uint64) {
	bounds = layout.IgnoreCompaction(bounds)
	p.table.mu.RLock()
	defer p.table.mu.RUnlock()
	for i, s := range slices.Backward(p.segments.entries) {
		starts = append(starts, s.start)
		followsRemote := i > 0 && p.segments.entries[i-1].tallied.size > 0
		if followsRemote || bounds.Evictable(p.name, p.created, s.start) == "" {
			break
		}
	}
	slices.Reverse(starts)
	return starts
}
