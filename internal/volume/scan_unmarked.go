package volume

import (
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/marker"
)

// recoverUnmarked determines the state of each N.remote that neither contains a marker nor has an
// N.uploaded. If another hard link of the inode has an N.uploaded, the file is treated like that
// link. Otherwise the segment is quarantined.
func (s *dirScan) recoverUnmarked() error {
	for _, u := range s.unmarked {
		fd, err := s.disk.OpenDir(u.dir)
		if err != nil {
			return err
		}
		err = s.recoverUnmarkedFile(Dir{FD: fd, Handle: u.dir}, u)
		_ = unix.Close(fd)
		if err != nil {
			return fmt.Errorf("%s: %w", join(u.path, u.name), err)
		}
	}
	return nil
}

func (s *dirScan) recoverUnmarkedFile(d Dir, u unmarked) error {
	var st unix.Stat_t
	if err := linux.Stat(d.FD, backing.RemoteName(u.name), &st); err != nil {
		if errors.Is(err, unix.ENOENT) {
			return nil // already renamed back along with another hard link
		}
		return err
	}
	f, unlock, err := s.lock(d, backing.RemoteName(u.name), nil)
	if err != nil {
		return err
	}
	defer unlock()
	f.addLink(newLink(d.Handle, u.name))
	ofSegment := slices.ContainsFunc(f.links, func(l link) bool { return backing.HasBaseOffset(l.name) })
	isLinkedLocal := f.state == Local && len(f.links) > 1
	switch {
	case f.state == Remote, f.state == Rehydrating:
	case ofSegment && (f.state == Uploaded || isLinkedLocal):
		// another hard link is already named N.log
		err = s.markers.restoreLocalNames("boot:back", f, f.state, byRecovery)
	case !ofSegment && !backing.HasMarker(d.FD, u.name):
		f.removeLink(newLink(d.Handle, u.name)) // the file is not tierfs' own
		return nil
	default:
		s.quarantine(f, u.path, u.name, u.cause.Error())
	}
	if err != nil {
		return err
	}
	s.table.addName(f, d, u.name)
	return nil
}

// addLeftover records an N.uploaded that has no segment file.
func (s *dirScan) addLeftover(d Dir, name string) error {
	rec, err := marker.Read(d.FD, backing.UploadedName(name))
	if err != nil {
		s.mu.Lock()
		s.missedMarkers = true
		s.mu.Unlock()
		s.log.Warn("cannot read a marker that has no segment file; leaving it in place", "record", backing.UploadedName(name), "err", err)
		return nil
	}
	s.mu.Lock()
	s.leftoverMarkers[backing.UploadFile(rec)] = rec
	s.mu.Unlock()
	s.leftovers = append(s.leftovers, leftover{d.Handle, backing.UploadedName(name), rec})
	return nil
}

// moveLeftoversToIntents turns the markers without a segment file into intents. Another marker may
// refer to the same upload, for example after an interrupted rename. That is known only when all
// directories are scanned, and the broker may reuse the names before then.
func (s *dirScan) moveLeftoversToIntents(d Dir) error {
	for _, l := range s.leftovers {
		name := backing.UploadFile(l.rec)
		moveAside := func() error { return durable.Rename(d.FD, l.name, s.disk.Intents, name) }
		if err := s.disk.Step("boot:aside", moveAside); err != nil {
			return err
		}
		s.mu.Lock()
		s.intents = append(s.intents, name)
		s.mu.Unlock()
	}
	return nil
}
