package volume

import (
	"cmp"
	"errors"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/alert"
)

// recoverFile derives the state of one visible name from its backing files.
func (s *dirScan) recoverFile(d Dir, path, name string, n backingNames) error {
	switch {
	case n.local && n.remote:
		return s.recoverTwins(d, path, name, n)
	case n.remote:
		return s.recoverRemote(d, path, name, n)
	case !n.local:
		return s.addLeftover(d, name)
	}
	f, unlock, err := s.lock(d, name, nil)
	if err != nil {
		return err
	}
	defer unlock()
	if n.uploaded {
		if err := s.recoverUploaded(d, path, name, f); err != nil {
			return err
		}
	}
	s.table.addName(f, d, name)
	return nil
}

// lock locks the File of a backing name. found saves a system call, and may be nil.
func (s *dirScan) lock(d Dir, backing string, found *foundMarker) (f *File, unlock func(), err error) {
	var h linux.Handle
	if found != nil {
		h = found.handle
	} else if h, err = linux.HandleAt(d.FD, backing); err != nil {
		return nil, nil, err
	}
	f = s.table.FileOf(h)
	f.mu.Lock()
	return f, func() {
		f.mu.Unlock()
		f.Release()
	}, nil
}

// recoverUploaded handles an N.log that has an N.uploaded. The file becomes Uploaded, and its data is
// compared with the marker before an eviction, unless it has a valid stamp. A file whose attributes
// show a change is a suspect at once. A stale marker becomes a tombstone.
func (s *dirScan) recoverUploaded(d Dir, path, name string, f *File) error {
	rec, err := marker.Read(d.FD, backing.UploadedName(name))
	if err != nil {
		s.log.Warn("a marker is unusable; the segment will be uploaded again", "segment", name, "err", err)
		return nil
	}
	var st unix.Stat_t
	if err := linux.Stat(d.FD, name, &st); err != nil {
		return err
	}

	damage := backing.ReadDamage(d.FD, name)
	changed := st.Size != rec.Size || damage != backing.NoDamage
	tombstoned := s.tombstoned[keyOf(rec)] && !damage.IsRemoval() // then it is that of the renamed file
	stale := damage == backing.KeepLocal || tombstoned || s.referenced[keyOf(rec)] || !s.table.isRegistered(rec)
	ended := changed && fateOf(byChange, s.factsOf(name)) != objectStays
	if ended && !stale && name == s.lastSegment {
		s.removals.keepUpload(s.table.ensurePartition(d, path), d, rec)
	}
	if ended || stale {
		return s.deletions.MoveMarker("boot:tombstone", d.FD, backing.UploadedName(name), rec)
	}

	f.setState(Uploaded, byRecovery)
	f.rec = new(rec)
	transfer := f.ensureTransfer()
	*transfer = fileTransfer{markerLink: newLink(d.Handle, name), needsCompare: damage == backing.NoDamage}
	transfer.written = damage == backing.Altered || damage.IsRemoval()
	if damage != backing.Altered && damage != backing.Corrupt {
		transfer.origin = damage
	}
	s.addReference(rec)

	if transfer.written { // a file that this one has replaced may be open, and needs the marker too
		s.mu.Lock()
		s.leftoverMarkers[backing.UploadFile(rec)] = rec
		s.mu.Unlock()
	}

	isNewer, err := backing.IsNewerThanMarker(d.FD, name, &st)
	if err != nil {
		return err
	}

	// The cleaner's output can have the size and the mtime of the file that it replaces.
	isNew := s.handedBack && linux.Birth(d.FD, name) > linux.Birth(d.FD, backing.UploadedName(name))
	modified := (isNew || isNewer) && !s.stamps.isValid(f)
	if !changed && !modified {
		return nil
	}

	if isNew {
		s.mu.Lock()
		s.rewritten[path] = true
		s.mu.Unlock()
	}
	if s.handedBack && !damage.IsRemoval() && damage != backing.Reactivated {
		transfer.origin = backing.HandedBack
		s.damage.record(f, backing.HandedBack)
	}
	s.damage.Suspect(f)
	return nil
}

// factsOf is [Table.factsOf] for a name in the directory, whose segments are not in the table yet.
func (s *dirScan) factsOf(name string) segmentFacts {
	broker := s.table.Broker()
	isGeneric := broker != nil && broker.Kind() == layout.Generic
	return segmentFacts{rewritable: isGeneric || name == s.lastSegment}
}

// addReference records that a marker in the directory refers to an upload.
func (s *dirScan) addReference(rec marker.Marker) {
	s.referenced[keyOf(rec)] = true
	if !slices.Contains(s.incarnations, rec.Incarnation) {
		s.incarnations = append(s.incarnations, rec.Incarnation)
	}
}

// isRegistered reports whether the registry can locate a marker's object. It does not check the
// file's name, because the broker may have renamed the segment, even to another base offset.
func (t *Table) isRegistered(rec marker.Marker) bool {
	reg, err := t.registry.Lookup(rec)
	return err == nil && (reg.Shared != "" || !rec.Shared())
}

// recoverRemote handles a backing file that is named N.remote. The file is either a marker, or the
// inode of an eviction or rehydration that a crash has interrupted.
func (s *dirScan) recoverRemote(d Dir, path, name string, n backingNames) error {
	backing := backing.RemoteName(name)
	f, unlock, err := s.lock(d, backing, n.found)
	if err != nil {
		return err
	}
	defer unlock()
	rec, links, err := n.readMarker(d, backing)
	if links > 1 {
		s.linkedFiles = append(s.linkedFiles, linkedFile{f, links})
	}
	switch {
	case err == nil && s.table.isRegistered(rec):
		f.setState(Remote, byRecovery)
		f.rec = new(rec)
		s.addReference(rec)
		if !s.takeover { // the tombstone may be the inode of an open file, under which a segment was put back
			err = s.removeTombstone(rec)
		}
		if err == nil && n.uploaded {
			err = s.removeRedundantMarker(d, name, rec)
		}
	case err == nil:
		s.quarantine(f, path, name, "its marker refers to an unknown partition")
		err = nil
	case n.uploaded:
		err = s.recoverInterrupted(d, path, name, f)
	default:
		s.hasOutsideLinks = s.hasOutsideLinks || links > 1
		s.unmarked = append(s.unmarked, unmarked{d.Handle, path, name, err})
		return nil
	}
	if err != nil {
		return err
	}
	s.table.addName(f, d, name)
	return nil
}

// readMarker returns the marker in N.remote and the file's link count.
func (n backingNames) readMarker(d Dir, backing string) (marker.Marker, uint64, error) {
	if n.found != nil {
		return n.found.rec, n.found.links, nil
	}
	var st unix.Stat_t
	if err := linux.Stat(d.FD, backing, &st); err != nil {
		return marker.Marker{}, 0, err
	}
	rec, err := marker.Read(d.FD, backing)
	return rec, uint64(st.Nlink), err
}

// removeTombstone removes the tombstone of an upload that a valid N.remote refers to. Such a
// tombstone was written for a truncation or rename that a crash interrupted before it changed the
// segment, and the object is the only copy.
func (s *dirScan) removeTombstone(rec marker.Marker) error {
	if !s.tombstoned[keyOf(rec)] {
		return nil
	}
	return s.disk.Step("boot:unbury", func() error {
		return disk.IgnoreENOENT(durable.Unlink(s.disk.Tombstones, backing.UploadFile(rec)))
	})
}

// removeRedundantMarker removes the N.uploaded next to a valid N.remote. If N.uploaded refers to a
// different upload, it becomes a tombstone.
func (s *dirScan) removeRedundantMarker(d Dir, name string, rec marker.Marker) error {
	uploaded, err := marker.Read(d.FD, backing.UploadedName(name))
	if err == nil && keyOf(uploaded) != keyOf(rec) {
		return s.deletions.MoveMarker("boot:tombstone", d.FD, backing.UploadedName(name), uploaded)
	}
	if err := finishInodeMarker(d, name); err != nil {
		return err
	}
	return s.disk.Step("boot:record", func() error { return durable.Unlink(d.FD, backing.UploadedName(name)) })
}

// maxTakeoverRead is the size in bytes of the largest segment that recoverInterrupted reads during
// a takeover, while the broker is waiting.
const maxTakeoverRead = 16 << 20

// recoverInterrupted finishes or undoes an interrupted eviction, rehydration or truncation. If the
// inode has all the data, the file becomes Uploaded. Otherwise only the object has the data, and
// the inode becomes the marker.
//
// In three cases the file is left in the state Rehydrating, with no rehydration in flight: if the
// segment is too large to read during a takeover, if its encryption key is missing, and if the disk
// has no block for the marker. Reads then go to the store, a write verifies or downloads the data,
// and the evictor finishes the work later.
func (s *dirScan) recoverInterrupted(d Dir, path, name string, f *File) error {
	rec, err := marker.Read(d.FD, backing.UploadedName(name))
	if err != nil || !s.table.isRegistered(rec) {
		s.quarantine(f, path, name, "neither its .remote file nor its .uploaded file has a valid marker")
		return nil
	}
	fd, err := f.open(unix.O_RDWR)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	saved, err := markerTimes(d.FD, name)
	if err != nil {
		return err
	}
	if err := s.removeMarkerOfOtherLink(f, rec); err != nil {
		return err
	}
	f.rec = new(rec)
	f.ensureTransfer().markerLink = newLink(d.Handle, name)
	f.addLink(f.transferInfo().markerLink)
	s.addReference(rec)
	whole := false
	postponed := s.takeover && rec.Size > cmp.Or(s.takeoverCompareLimit, maxTakeoverRead)
	if !postponed {
		whole, err = s.reader.IsLocalCopy(s.ctx, fd, rec)
	}
	if postponed || errors.Is(err, codec.ErrKey) { // without its key, the inode may be the last readable copy
		f.setState(Rehydrating, byRecovery)
		f.ensureTransfer().times = saved
		return s.removeTombstone(rec)
	}
	if err == nil && whole {
		// The previous daemon may have been killed before its fsync.
		if err = linux.SetTimes(fd, saved); err == nil {
			err = durable.SyncFile(fd)
		}
	}
	if err != nil && !errors.Is(err, unix.EIO) {
		return err
	}
	if whole && err == nil {
		s.log.Info("rolled back an interrupted eviction: the local copy is intact", "segment", join(path, name))
		if backing.ReadDamage(d.FD, name) != backing.NoDamage { // the examination removes the attribute
			s.damage.Suspect(f)
		}
		err := s.markers.restoreLocalNames("boot:back", f, Uploaded, byRecovery)
		if err != nil || !s.tombstoned[keyOf(rec)] {
			return err
		}
		return s.markers.endUpload("boot:tombstone", f, byLastName)
	}
	s.log.Info("completed an interrupted eviction", "segment", join(path, name))
	if err := s.removeTombstone(rec); err != nil {
		return err
	}
	f.setState(Rehydrating, byRecovery)
	f.ensureTransfer().times = saved
	err = s.markers.convertToMarker("boot", f, fd)
	if errors.Is(err, unix.ENOSPC) {
		s.log.Warn("cannot complete an interrupted eviction: the disk is full", "segment", join(path, name), "err", err)
		return nil
	}
	return err
}

// removeMarkerOfOtherLink removes the N.uploaded that the scan has found next to an earlier hard link of a
// file. A crash in unlinkKeepingMarker leaves one next to two links, and a file keeps track of only one.
func (s *dirScan) removeMarkerOfOtherLink(f *File, rec marker.Marker) error {
	other := f.transferInfo().markerLink
	if other.name == "" || f.rec == nil || keyOf(*f.rec) != keyOf(rec) {
		return nil
	}

	dir, err := s.disk.OpenDir(other.dir())
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	return s.disk.Step("boot:record", func() error {
		return disk.IgnoreENOENT(durable.Unlink(dir, backing.UploadedName(other.name)))
	})
}

// recoverTwins handles a name that has both N.log and N.remote, and serves the local file. Either a
// rename over the remote segment was interrupted, or another program has created the local file.
//
//   - If the upload has a tombstone, N.remote is removed.
//   - If the object stays, the local file gets the marker, and becomes a suspect.
//   - Otherwise N.remote is kept under a hidden name.
func (s *dirScan) recoverTwins(d Dir, path, name string, n backingNames) error {
	remote := backing.RemoteName(name)
	rec, err := marker.Read(d.FD, remote)
	uploaded, uploadedErr := marker.Read(d.FD, backing.UploadedName(name))
	if err != nil && n.uploaded { // the segment was being rehydrated
		rec, err = uploaded, uploadedErr
	}

	ended := err == nil && s.tombstoned[keyOf(rec)]
	hasOwnMarker := uploadedErr == nil && keyOf(uploaded) != keyOf(rec)
	canPass := err == nil && !ended && !hasOwnMarker && s.table.isRegistered(rec)
	passesMarker := canPass && fateOf(byChange, s.factsOf(name)) == objectStays
	if passesMarker {
		pass := func() error { return writeSuspectMarker(d.FD, name, rec, backing.Altered) }
		if err := s.disk.Step("boot:pass", pass); err != nil {
			return err
		}
		n.uploaded = true
	}

	if ended || passesMarker {
		err = s.disk.Step("boot:twin", func() error { return durable.Unlink(d.FD, remote) })
	} else {
		aside := backing.TwinPrefix + remote
		s.log.Error("a segment has both a local and a remote file; serving the local file",
			"segment", join(path, name), "other", aside, alert.Event())
		err = linux.Rename(d.FD, remote, d.FD, aside, unix.RENAME_NOREPLACE)
	}
	if err != nil {
		return err
	}

	n.remote = false
	n.found = nil
	return s.recoverFile(d, path, name, n)
}

func (s *dirScan) quarantine(f *File, path, name, why string) {
	f.setState(Quarantined, byRecovery)
	f.ensureTransfer().quarantineReason = why
	s.log.Error("a segment is quarantined: reads of it fail", "segment", join(path, name), "reason", why)
}
