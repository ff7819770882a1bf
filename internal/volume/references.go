package volume

import (
	"log/slog"
	"maps"
	"slices"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/marker"
)

// referenceFinder answers two questions for garbage collection (package deletion):
//
//   - Does a segment still need this upload? If not, its objects may be deleted (inUse).
//   - Does anything still name this incarnation? If not, its registry entry is removed
//     (forgetIncarnations).
//
// An incarnation is the id of one lifetime of a partition directory. Each marker names one, and the
// registry maps it to the key prefix of the marker's objects. A wrong "no" thus deletes either a
// segment's only copy or the way to find it, so the answer in any doubt is "yes".
type referenceFinder struct {
	table     *Table
	damage    *Damage
	scanner   *Scanner
	disk      *disk.Disk
	registry  *backing.Registry
	deletions *deletion.Queue
	log       *slog.Logger
}

type uploadKey = deletion.UploadKey

func keyOf(rec marker.Marker) uploadKey { return deletion.KeyOf(rec) }

// inUse reports which of the candidates must not be deleted. A candidate is referenced if a file
// has its marker. It is blocked if its partition has a segment whose marker is unknown.
//
// For example, 100.index exists, but neither 100.log nor 100.remote does. That is a hole: the
// broker has not deleted the segment, and no file says which upload has its data. Any upload of the
// partition may be the only copy, so all of them are blocked.
func (rf *referenceFinder) inUse(candidates []marker.Marker) *deletion.Usage {
	usage := deletion.NewUsage(candidates)
	rf.addMissing(usage)
	for _, f := range rf.table.allFiles() {
		f.addUsage(usage)
	}
	rf.addMissing(usage) // a marker can pass from a file to a missing segment, and back

	// Search the candidates' directories for holes.
	dirOf := map[marker.Incarnation]marker.Incarnation{}
	for _, rec := range candidates {
		if _, known := dirOf[rec.Incarnation]; !known {
			dirOf[rec.Incarnation] = rf.directoryIncarnation(rec.Incarnation)
		}
	}
	rf.blockDeletionsForHoles(usage, slices.Collect(maps.Values(dirOf)))

	// The missing segment may be an attached one, so also block the incarnations that are attached
	// to a blocked directory.
	for inc, dir := range dirOf {
		isAttached := inc != dir
		if isAttached && usage.Blocked(marker.Marker{Incarnation: dir}) {
			usage.Block(inc)
		}
	}
	return usage
}

func (rf *referenceFinder) addMissing(usage *deletion.Usage) {
	missing := &rf.damage.missing
	for _, dir := range missing.dirs() {
		for _, e := range missing.in(dir) {
			usage.Reference(e.rec)
		}
	}
}

// directoryIncarnation returns the incarnation of the directory that has the segments of inc. That
// is inc itself, unless the segments are attached and their directory still exists.
//
// For example, `tierfs attach` builds orders-0 with the incarnation D, and gives the segments from
// the source cluster the incarnation A. Only the path in A's registry entry leads from A to D.
func (rf *referenceFinder) directoryIncarnation(inc marker.Incarnation) marker.Incarnation {
	reg, _ := rf.registry.Get(inc)
	isAttached := reg.Shift != 0
	if !isAttached {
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

// blockDeletionsForHoles blocks the deletions of the partitions that have holes. It reads their
// directories, because the segment table does not see a file disappear from the backing directory.
func (rf *referenceFinder) blockDeletionsForHoles(usage *deletion.Usage, dirs []marker.Incarnation) {
	// Soon after a mount, any upload may belong to a directory that is not in the table yet.
	if rf.scanner.Remaining() > 0 {
		usage.BlockAll()
	}

	for p, inc := range rf.partitionsToScan(dirs) {
		if p.scanForHoles() {
			usage.Block(inc) // blocks all partitions if inc is unknown
		}
	}
}

// partitionsToScan returns the partitions, with their incarnations, that are among dirs, had a hole
// before, or may be among dirs because the file with their incarnation is unreadable.
func (rf *referenceFinder) partitionsToScan(dirs []marker.Incarnation) map[*Partition]marker.Incarnation {
	wanted := map[marker.Incarnation]bool{}
	for _, inc := range dirs {
		wanted[inc] = true
	}

	rf.table.mu.RLock()
	defer rf.table.mu.RUnlock()

	toScan := map[*Partition]marker.Incarnation{}
	for _, p := range rf.table.partitions {
		inc := p.state.ID()
		switch {
		case p.stateUnreadable:
			toScan[p] = inc
		case inc.IsZero(): // it has never uploaded
		case wanted[inc], len(p.holes) > 0:
			toScan[p] = inc
		}
	}
	return toScan
}

// forgetIncarnations removes the candidates from the registry if their partitions are gone and no
// intent, marker or tombstone names them. It returns those that it removed, and overwrites
// candidates. An entry that stays is tried again at the next mount.
func (rf *referenceFinder) forgetIncarnations(candidates []marker.Incarnation) (gone []marker.Incarnation) {
	rf.registry.Lock()
	defer rf.registry.Unlock()

	// Most calls end here, without a scan of all files, because the partitions still exist.
	candidates = rf.unusedIncarnations(candidates)
	if len(candidates) == 0 {
		return nil
	}

	// An upload is named first by an intent, then by a marker, and last by a tombstone. It can move
	// on during this search, so search in the same order. If the markers came before the intents,
	// an upload that is committed between the two reads would be in neither.
	skip := map[marker.Incarnation]bool{}
	if err := addIncarnations(skip, rf.disk.Intents); err != nil {
		return nil
	}
	markers := rf.inUse(nil)
	if markers.AnyBlocked() { // an unknown marker may name any incarnation
		return nil
	}
	if err := addIncarnations(skip, rf.disk.Tombstones); err != nil {
		return nil
	}

	for _, inc := range candidates {
		if skip[inc] || markers.IncarnationReferenced(inc) {
			continue
		}
		skip[inc] = true // candidates may have duplicates

		if err := rf.registry.Remove("retire:registry", inc); err != nil {
			rf.log.Warn("cannot remove a registry entry", "incarnation", inc, "err", err)
			continue
		}
		gone = append(gone, inc)
	}
	return gone
}

// unusedIncarnations returns the candidates that no partition and no queued tombstone uses.
func (rf *referenceFinder) unusedIncarnations(candidates []marker.Incarnation) []marker.Incarnation {
	// The queue is read under Table.mu. Otherwise a partition could turn its last marker into a
	// tombstone and be removed between the two reads.
	rf.table.mu.RLock()
	defer rf.table.mu.RUnlock()

	used := rf.deletions.Incarnations()
	for _, p := range rf.table.partitions {
		if p.stateUnreadable { // its incarnation may be any of the candidates
			return nil
		}
		used[p.state.ID()] = true
	}
	return slices.DeleteFunc(candidates, func(inc marker.Incarnation) bool { return used[inc] })
}

// addIncarnations adds the incarnations of all intents or tombstones in dir to the set.
func addIncarnations(to map[marker.Incarnation]bool, dir int) error {
	names, err := linux.Names(dir)
	for _, name := range names {
		if rec, err := backing.ParseUpload(name); err == nil {
			to[rec.Incarnation] = true
		}
	}
	return err
}
