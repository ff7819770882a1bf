package segments

import (
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/marker"
)

// finish runs the recovery steps that require all directories to be scanned, and marks the scan as
// complete.
func (s *scanner) finish() error {
	v := s.v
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
	if err := v.seeder.cleanStaging(v.dirs.tombstones); err != nil {
		return err
	}
	if err := s.resolveIntents(); err != nil {
		return err
	}
	if err := v.deletions.Load(v.unlinked.addTombstone); err != nil {
		return err
	}
	if !v.opt.Behind || v.opt.Takeover {
		if err := v.unlinked.load(s.mayBeOpenUnlinked, s.leftoverMarkers); err != nil {
			return err
		}
	}
	s.complete.Store(true)
	close(s.done)
	s.pruneRegistry()
	s.mu.Lock()
	s.dirs = nil
	s.deferred = nil
	s.leftoverMarkers = nil
	s.holeUploads = nil
	s.mu.Unlock()
	v.mu.Lock()
	defer v.mu.Unlock()
	v.deletions.Unblock()
	return nil
}

// resolveIntents turns the intents of unfinished uploads into tombstones. If a marker refers to the
// upload, the upload had finished, and the intent is only removed.
func (s *scanner) resolveIntents() error {
	v := s.v
	s.mu.Lock()
	slices.Sort(s.intents)
	intents := slices.Compact(s.intents)
	s.mu.Unlock()
	if len(intents) == 0 {
		return nil
	}
	named := map[uploadKey]bool{}
	for _, f := range v.allFiles() {
		f.mu.RLock()
		if f.hasMarker() && len(f.links) > 0 {
			named[keyOf(f.rec)] = true
		}
		f.mu.RUnlock()
	}
	for _, name := range intents {
		rec, err := backing.ParseUpload(name)
		if err != nil {
			v.log.Warn("unexpected file among the upload intents", "file", backing.StateDir+"/intents/"+name)
			continue
		}
		if named[keyOf(rec)] || s.holeUploads[keyOf(rec)] {
			err = v.step("boot:intent", func() error { return ignoreENOENT(durable.Unlink(v.dirs.intents, name)) })
		} else {
			err = v.deletions.MoveMarker("boot:tombstone", v.dirs.intents, name, rec)
		}
		if err != nil {
			return fmt.Errorf("clean up the upload %s: %w", name, err)
		}
	}
	return nil
}

// pruneRegistry removes the registry entries whose partitions are gone and that no marker refers
// to. It does nothing if the scan may have missed a marker. It spares entries that were created
// after the volume was opened, because they may be about to get a marker.
func (s *scanner) pruneRegistry() {
	s.mu.Lock()
	missedMarkers := s.missedMarkers
	inUse := s.inUse
	s.mu.Unlock()
	if missedMarkers {
		return
	}
	s.v.forgetIncarnations(slices.DeleteFunc(s.registered, func(inc marker.Incarnation) bool { return inUse[inc] }))
}

// allFiles returns all files that the kernel knows or the catalog needs.
func (v *Volume) allFiles() []*File {
	v.mu.RLock()
	defer v.mu.RUnlock()
	files := make([]*File, 0, len(v.files))
	for _, f := range v.files {
		files = append(files, f)
	}
	return files
}
