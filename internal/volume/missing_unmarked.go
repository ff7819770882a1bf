package volume

import (
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/marker"
)

// addUnmarked turns the segments that were removed together with their markers into missing segments. lost has
// the markers, which are from the partition's stored manifest.
func (d *Damage) addUnmarked(p *Partition, stored *bucket.Manifest, lost []marker.Marker) error {
	if len(lost) == 0 || !p.isKafkaReplica() {
		return nil
	}
	dir, err := d.disk.OpenDir(p.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)

	segments := p.Segments()
	known := d.missing.in(p.dir)
	for _, rec := range lost {
		_, isKnown := findMissing(known, rec.Start)
		if isKnown || !d.table.isRegistered(rec) || !isGapUnchanged(segments, stored, rec) {
			continue
		}

		e := missingEntry{rec: rec, skipped: segments[len(segments)-1].File.Writable()}
		damage := backing.Removed
		if e.skipped {
			damage = backing.RemovedAndSkipped
		}
		name := backing.SegmentName(rec.Start)
		if err := d.disk.Step("missing:record", func() error { return writeSuspectMarker(dir, name, rec, damage) }); err != nil {
			return fmt.Errorf("record that %s is missing: %w", join(p.Path(), name), err)
		}

		d.missing.add(p.dir, e)
		d.table.mu.Lock()
		p.removed.add(rec.Start) // its index is no hole
		d.table.mu.Unlock()
	}
	return nil
}

// isGapUnchanged reports whether a log has a gap for a segment of its stored manifest, and the broker has not
// rewritten the log up to there. The cleaner would have replaced the first segment, and a truncation would
// have changed the one before the gap.
func isGapUnchanged(segments []Segment, stored *bucket.Manifest, rec marker.Marker) bool {
	next := slices.IndexFunc(segments, func(s Segment) bool { return s.Start >= rec.Start })
	if next < 0 || segments[next].Start <= rec.End {
		return false
	}

	isStored := func(s Segment) bool {
		isUpload := func(other marker.Marker) bool { return keyOf(other) == keyOf(s.Record) }
		return slices.ContainsFunc(stored.Records, isUpload) || slices.Contains(stored.Empty, s.Start)
	}
	return next == 0 || (isStored(segments[0]) && isStored(segments[next-1]))
}
