package segments

import (
	"log/slog"
	"maps"
	"slices"

	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/marker"
)

// This file is the segment table's side of garbage collection: it finds the uploads and
// incarnations that the volume still references. Package internal/volume/deletion has the other
// side.

// referenceFinder finds the uploads and incarnations that the volume still references.
type referenceFinder struct {
	table     *Table
	scanner   *Scanner
	disk      *disk.Disk
	registry  *backing.Registry
	deletions *deletion.Queue
	log       *slog.Logger
}

type uploadKey = deletion.UploadKey

func keyOf(rec marker.Marker) uploadKey { return deletion.KeyOf(rec) }

// inUse scans the whole segment table for references to the candidates, and the directories of the
// candidates' partitions for missing segments.
func (rf *referenceFinder) inUse(candidates []marker.Marker) *deletion.Usage {
	u := deletion.NewUsage(candidates)
	for _, f := range rf.table.allFiles() {
		f.addUsage(u)
	}
	dirs := map[marker.Incarnation]marker.Incarnation{} // see directoryIncarnation
	for _, rec := range candidates {
		if _, ok := dirs[rec.Incarnation]; !ok {
			dirs[rec.Incarnation] = rf.directoryIncarnation(rec.Incarnation)
		}
	}
	rf.blockDeletionsForHoles(u, slices.Collect(maps.Values(dirs)))
	for inc, dir := range dirs {
		if inc != dir && u.Blocked(marker.Marker{Incarnation: dir}) {
			u.Block(inc)
		}
	}
	return u
}

// directoryIncarnation returns the incarnation of the directory that has the segments of inc. That
// is inc itself, unless the segments are attached and their directory still exists.
func (rf *referenceFinder) directoryIncarnation(inc marker.Incarnation) marker.Incarnation {
	reg, _ := rf.registry.Get(inc)
	if reg.Shift == 0 {
		return inc
	}
	rf.table.mu.RLock()
	defer rf.table.mu.RUnlock()
	for _, p := range rf.table.partitions {
		if p.path == reg.Path && !p.state.ID().IsZero() {
			return p.state.ID()
		}
	}
	return inc
}

// forgetIncarnations removes the given incarnations from the registry if their partitions are gone
// and no intent, marker or tombstone refers to them. It returns the incarnations that it removed.
func (rf *referenceFinder) forgetIncarnations(of []marker.Incarnation) (gone []marker.Incarnation) {
	rf.registry.Lock()
	defer rf.registry.Unlock()
	if of = rf.unusedIncarnations(of); len(of) == 0 {
		return nil
	}
	// Read the intents, the segment table and the tombstones in this order, which misses no upload
	// that changes state meanwhile. An intent becomes a marker or a tombstone, and a marker a
	// tombstone.
	used := map[marker.Incarnation]bool{}
	if err := addIncarnations(used, rf.disk.Intents); err != nil {
		return nil
	}
	u := rf.inUse(nil)
	if u.AnyBlocked() {
		return nil
	}
	if err := addIncarnations(used, rf.disk.Tombstones); err != nil {
		return nil
	}
	for _, inc := range of {
		if used[inc] || u.IncarnationReferenced(inc) {
			continue
		}
		used[inc] = true
		if err := rf.registry.Remove("retire:registry", inc); err != nil {
			rf.log.Warn("cannot remove a registry entry", "incarnation", inc, "err", err)
			continue
		}
		gone = append(gone, inc)
	}
	return gone
}

// addIncarnations adds the incarnations of all intents or tombstones in dir to the set.
func addIncarnations(to map[marker.Incarnation]bool, dir int) error {
	names, err := sys.Names(dir)
	for _, name := range names {
		if rec, err := backing.ParseUpload(name); err == nil {
			to[rec.Incarnation] = true
		}
	}
	return err
}

// unusedIncarnations filters out the incarnations that a partition or a tombstone uses. It returns
// nil if the incarnation of any partition is unknown.
func (rf *referenceFinder) unusedIncarnations(of []marker.Incarnation) []marker.Incarnation {
	// The queue is read under Table.mu. Otherwise a partition could turn its last marker into a
	// tombstone and be removed between the two reads.
	rf.table.mu.RLock()
	defer rf.table.mu.RUnlock()
	used := rf.deletions.Incarnations()
	for _, p := range rf.table.partitions {
		if p.stateUnreadable {
			return nil
		}
		used[p.state.ID()] = true
	}
	return slices.DeleteFunc(of, func(inc marker.Incarnation) bool { return used[inc] })
}

// blockDeletionsForHoles blocks the deletions of partitions that have holes. It scans the
// partitions that have known holes, or whose incarnation is a candidate or unknown.
func (rf *referenceFinder) blockDeletionsForHoles(u *deletion.Usage, candidates []marker.Incarnation) {
	wanted := map[marker.Incarnation]bool{}
	for _, inc := range candidates {
		wanted[inc] = true
	}
	toScan := map[*Partition]marker.Incarnation{}
	if rf.scanner.Remaining() > 0 { // Any tombstone may belong to a directory that is not scanned yet.
		u.BlockAll()
	}
	rf.table.mu.RLock()
	for _, p := range rf.table.partitions {
		inc := p.state.ID()
		mayUseCandidate := !inc.IsZero() && (wanted[inc] || len(p.holes) > 0)
		if p.stateUnreadable || mayUseCandidate {
			toScan[p] = inc
		}
	}
	rf.table.mu.RUnlock()
	for p, inc := range toScan {
		if p.scanForHoles() {
			u.Block(inc)
		}
	}
}
