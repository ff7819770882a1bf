package tier

import (
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/marker"
)

// finish decides what needs all directories, when they are read.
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
	s.dirs, s.deferred, s.leftoverMarkers, s.holeUploads = nil, nil, nil, nil
	s.mu.Unlock()
	v.mu.Lock()
	defer v.mu.Unlock()
	v.deletions.Unblock()
	return nil
}

// resolveIntents turns uploads that never ended into tombstones; one that a marker
// names had ended.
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
		rec, err := source.ParseUpload(name)
		if err != nil {
			v.log.Warn("unexpected file among the upload intents", "file", source.StateDir+"/intents/"+name)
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

// pruneRegistry drops the entries of partitions that are gone and that no record
// names, unless there is something that cannot be read. Entries that were made since the volume was opened may be about to get a record.
func (s *scanner) pruneRegistry() {
	s.mu.Lock()
	missedMarkers, inUse := s.missedMarkers, s.inUse
	s.mu.Unlock()
	if missedMarkers {
		return
	}
	s.v.forgetIncarnations(slices.DeleteFunc(s.registered, func(inc marker.Incarnation) bool { return inUse[inc] }))
}

// allFiles lists the files that the kernel knows or the catalog needs.
func (v *Volume) allFiles() []*File {
	v.mu.RLock()
	defer v.mu.RUnlock()
	files := make([]*File, 0, len(v.files))
	for _, f := range v.files {
		files = append(files, f)
	}
	return files
}
