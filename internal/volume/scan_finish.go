package volume

import (
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/marker"
)

// finish runs the recovery steps that require all directories to be scanned, and marks the scan as
// complete.
func (s *Scanner) finish() error {
	s.mu.Lock()
	deferred := s.deferred
	s.mu.Unlock()
	for _, r := range deferred {
		if err := r.recoverUnmarked(); err != nil {
			return err
		}
	}
	for _, r := range deferred {
		r.publish()
	}
	s.mu.Lock()
	s.deferred = nil
	s.mu.Unlock()
	if err := s.tracker.CleanStaging(); err != nil {
		return err
	}
	if err := s.resolveIntents(); err != nil {
		return err
	}
	if err := s.deletions.Load(s.foundTombstone); err != nil {
		return err
	}
	if !s.background {
		if err := s.unlinked.load(s.mayBeOpenUnlinked, s.leftoverMarkers); err != nil {
			return err
		}
	}
	s.complete.Store(true)
	close(s.done)
	s.saveHandBack()
	s.pruneRegistry()
	s.mu.Lock()
	s.dirs = nil
	s.deferred = nil
	s.leftoverMarkers = nil
	s.holeUploads = nil
	s.mu.Unlock()
	s.table.unblockDeletions()
	return nil
}

// saveHandBack tells the next daemon of a hand-back for as long as this one has not scanned all directories.
func (s *Scanner) saveHandBack() {
	pending := func() bool { return s.handedBack && !s.complete.Load() }
	if s.disk.Housekeeping.Read().HandedBack == pending() {
		return
	}
	if err := s.disk.Housekeeping.Update(func(h *backing.Housekeeping) { h.HandedBack = pending() }); err != nil {
		s.log.Warn("cannot record whether the scan after a hand-back is complete", "err", err)
	}
}

// resolveIntents turns the intents of unfinished uploads into tombstones. If a marker refers to the
// upload, the upload had finished, and the intent is only removed.
func (s *Scanner) resolveIntents() error {
	s.mu.Lock()
	slices.Sort(s.intents)
	intents := slices.Compact(s.intents)
	s.mu.Unlock()
	if len(intents) == 0 {
		return nil
	}
	named := s.table.namedUploads()
	for _, name := range intents {
		rec, err := backing.ParseUpload(name)
		if err != nil {
			s.log.Warn("unexpected file among the upload intents", "file", backing.StateDir+"/intents/"+name)
			continue
		}

		// The broker may have unlinked the segment during the scan. Its tombstone must not be replaced,
		// because it may be the inode of an open file.
		_, err = marker.Read(s.disk.Tombstones, name)
		hasTombstone := err == nil

		if named[keyOf(rec)] || s.holeUploads[keyOf(rec)] || hasTombstone {
			err = s.disk.Step("boot:intent", func() error {
				return disk.IgnoreENOENT(durable.Unlink(s.disk.Intents, name))
			})
		} else {
			err = s.deletions.MoveMarker("boot:tombstone", s.disk.Intents, name, rec)
		}
		if err != nil {
			return fmt.Errorf("clean up the upload %s: %w", name, err)
		}
	}
	return nil
}

// namedUploads returns the uploads whose markers belong to a file that has a name.
func (t *Table) namedUploads() map[uploadKey]bool {
	named := map[uploadKey]bool{}
	for _, f := range t.allFiles() {
		if now := f.snapshot(); now.hasNamedMarker() {
			named[keyOf(now.rec)] = true
		}
	}
	return named
}

// pruneRegistry removes the registry entries whose partitions are gone and that no marker refers
// to. It does nothing if the scan may have missed a marker. It spares entries that were created
// after the volume was opened, because they may be about to get a marker.
func (s *Scanner) pruneRegistry() {
	s.mu.Lock()
	missedMarkers := s.missedMarkers
	inUse := s.inUse
	s.mu.Unlock()
	if missedMarkers {
		return
	}
	isInUse := func(inc marker.Incarnation) bool { return inUse[inc] }
	s.references.forgetIncarnations(slices.DeleteFunc(s.registered, isInUse))
}
