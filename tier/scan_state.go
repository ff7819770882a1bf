package tier

import (
	"cmp"
	"errors"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/marker"
)

// file decides the state of one visible name by what stands below for it.
func (s *dirScan) file(d Dir, path, name string, n names) error {
	v := s.v
	switch {
	case n.local && n.remote:
		return s.twins(d, path, name, n)
	case n.remote:
		return s.remote(d, path, name, n)
	case !n.local:
		return s.leftover(d, name)
	}
	f, unlock, err := s.lock(d, name, nil)
	if err != nil {
		return err
	}
	defer unlock()
	if n.uploaded {
		if err := s.pair(d, name, f); err != nil {
			return err
		}
	}
	v.addName(f, d, name)
	return nil
}

// lock takes the lock of the file that a name below leads to. found: what is known of it already; nil: nothing.
func (s *dirScan) lock(d Dir, below string, found *foundRecord) (f *File, unlock func(), err error) {
	var h handle.Handle
	if found != nil {
		h = found.handle
	} else if h, err = handle.At(d.FD, below); err != nil {
		return nil, nil, err
	}
	f = s.v.FileOf(h)
	f.mu.Lock()
	return f, func() {
		f.mu.Unlock()
		f.Release()
	}, nil
}

// pair takes a local file with a record beside it for uploaded, if the record can
// be of these bytes. Before an eviction the bytes are compared.
func (s *dirScan) pair(d Dir, name string, f *File) error {
	v := s.v
	rec, err := marker.Read(d.FD, source.UploadedName(name))
	if err != nil {
		v.log.Warn("a marker is unusable; the segment will be uploaded again", "segment", name, "err", err)
		return nil
	}
	var st unix.Stat_t
	if err := sys.Stat(d.FD, name, &st); err != nil {
		return err
	}
	if st.Size != rec.Size || s.buried[keyOf(rec)] || s.live[keyOf(rec)] || !s.explained(rec) {
		return v.deletions.MoveMarker("boot:tombstone", d.FD, source.UploadedName(name), rec)
	}
	f.setState(Uploaded, byRecovery)
	f.rec = rec
	*f.ensureTransfer() = fileTransfer{markerLink: link{d.Handle, name}, needsCompare: true}
	s.name(rec)
	return nil
}

// name notes that a marker of the directory names an upload.
func (s *dirScan) name(rec marker.Record) {
	s.live[keyOf(rec)] = true
	s.form = max(s.form, source.RequiredFormat(rec))
}

// explained reports whether the registry knows where a record's object is. The
// broker may have given the segment another name since, also another start's.
func (s *dirScan) explained(rec marker.Record) bool {
	reg, err := s.v.registry.Lookup(rec)
	return err == nil && (reg.Shared != "" || !rec.Shared())
}

// remote enters a file whose name below is N.remote: a marker, or an eviction or a
// rehydration that a crash interrupted.
func (s *dirScan) remote(d Dir, path, name string, n names) error {
	v := s.v
	below := source.RemoteName(name)
	f, unlock, err := s.lock(d, below, n.found)
	if err != nil {
		return err
	}
	defer unlock()
	rec, links, err := n.record(d, below)
	if links > 1 {
		s.linkedFiles = append(s.linkedFiles, linkedFile{f, links})
	}
	switch {
	case err == nil && s.explained(rec):
		f.setState(Remote, byRecovery)
		f.rec = rec
		s.name(rec)
		if err = s.unbury(rec); err == nil && n.uploaded {
			err = s.dropRecordBeside(d, name, rec)
		}
	case err == nil:
		s.quarantine(f, path, name, "its marker refers to an unknown partition")
		err = nil
	case n.uploaded:
		err = s.unfinished(d, path, name, f)
	default:
		s.linked = s.linked || links > 1
		s.unmarked = append(s.unmarked, unmarked{d.Handle, path, name, err})
		return nil
	}
	if err != nil {
		return err
	}
	v.addName(f, d, name)
	return nil
}

// record is that of the remote file, with the number of the file's names.
func (n names) record(d Dir, below string) (marker.Record, uint64, error) {
	if n.found != nil {
		return n.found.rec, n.found.links, nil
	}
	var st unix.Stat_t
	if err := sys.Stat(d.FD, below, &st); err != nil {
		return marker.Record{}, 0, err
	}
	rec, err := marker.Read(d.FD, below)
	return rec, uint64(st.Nlink), err
}

// unbury removes the tombstone of an upload that a valid marker names: it was
// written for a truncation or a rename that never came to change the marker, and
// the object is the only copy.
func (s *dirScan) unbury(rec marker.Record) error {
	if !s.buried[keyOf(rec)] {
		return nil
	}
	return s.v.step("boot:unbury", func() error {
		return unlinked(durable.Unlink(s.v.dirs.tombstones, source.UploadFile(rec)))
	})
}

// dropRecordBeside removes the record beside a marker that says the same.
func (s *dirScan) dropRecordBeside(d Dir, name string, rec marker.Record) error {
	beside, err := marker.Read(d.FD, source.UploadedName(name))
	if err == nil && keyOf(beside) != keyOf(rec) {
		return s.v.deletions.MoveMarker("boot:tombstone", d.FD, source.UploadedName(name), beside)
	}
	if err := finishMarker(d, name); err != nil {
		return err
	}
	return s.v.step("boot:record", func() error { return durable.Unlink(d.FD, source.UploadedName(name)) })
}

// quickSize is how many bytes a successor reads while a broker waits.
const quickSize = 16 << 20

// unfinished ends an eviction, or undoes it: when the inode still has all bytes,
// the file is local and uploaded; otherwise the object has them, and the inode
// becomes the marker. Where a broker waits, what is long is left as a file that nobody
// fills, and so is what a full disk has no block for: reads go to the store, a write
// finds the bytes or fetches them, the evictor ends it.
func (s *dirScan) unfinished(d Dir, path, name string, f *File) error {
	v := s.v
	rec, err := marker.Read(d.FD, source.UploadedName(name))
	if err != nil || !s.explained(rec) {
		s.quarantine(f, path, name, "neither its .remote file nor its .uploaded file has a valid marker")
		return nil
	}
	fd, err := f.open(unix.O_RDWR)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	kept, err := recordTimes(d.FD, name)
	if err != nil {
		return err
	}
	f.rec, f.ensureTransfer().markerLink = rec, link{d.Handle, name}
	f.addLink(f.transferInfo().markerLink)
	s.name(rec)
	if v.opt.Takeover && rec.Size > cmp.Or(v.opt.takeoverCompareLimit, quickSize) {
		f.setState(Filling, byRecovery)
		f.ensureTransfer().times = kept
		return s.unbury(rec)
	}
	whole, err := matchesMarker(s.ctx, fd, rec)
	if err == nil && whole {
		// Who was killed may not have come to its fsync.
		if err = putBack(fd, kept); err == nil {
			err = durable.SyncFile(fd)
		}
	}
	if err != nil && !errors.Is(err, unix.EIO) {
		return err
	}
	if whole && err == nil {
		v.log.Info("rolled back an interrupted eviction: the local copy is intact", "segment", join(path, name))
		if err := v.localName("boot:back", f, Uploaded, byRecovery); err != nil || !s.buried[keyOf(rec)] {
			return err
		}
		return v.forgetObject("boot:tombstone", f)
	}
	v.log.Info("completed an interrupted eviction", "segment", join(path, name))
	if err := s.unbury(rec); err != nil {
		return err
	}
	f.setState(Filling, byRecovery)
	f.ensureTransfer().times = kept
	err = v.empty("boot", f, fd)
	if errors.Is(err, unix.ENOSPC) {
		v.log.Warn("cannot complete an interrupted eviction: the disk is full", "segment", join(path, name), "err", err)
		return nil
	}
	return err
}

// twins handles a name that has both a local and a remote file: a rename over a
// remote segment was interrupted after its tombstone. Without that tombstone
// somebody else made the local file; it is served, and the marker is left alone.
func (s *dirScan) twins(d Dir, path, name string, n names) error {
	rec, err := marker.Read(d.FD, source.RemoteName(name))
	if err != nil && n.uploaded { // it was being brought back
		rec, err = marker.Read(d.FD, source.UploadedName(name))
	}
	if err == nil && s.buried[keyOf(rec)] {
		err = s.v.step("boot:twin", func() error { return durable.Unlink(d.FD, source.RemoteName(name)) })
		if err != nil {
			return err
		}
	} else {
		aside := source.TwinPrefix + source.RemoteName(name)
		s.v.log.Error("a segment has both a local and a remote file; serving the local file",
			"segment", join(path, name), "other", aside)
		if err := sys.Rename(d.FD, source.RemoteName(name), d.FD, aside, unix.RENAME_NOREPLACE); err != nil {
			return err
		}
	}
	n.remote, n.found = false, nil
	return s.file(d, path, name, n)
}

func (s *dirScan) quarantine(f *File, path, name, why string) {
	f.setState(Quarantined, byRecovery)
	f.ensureTransfer().quarantineReason = why
	s.v.log.Error("a segment is quarantined: reads of it fail", "segment", join(path, name), "reason", why)
}
