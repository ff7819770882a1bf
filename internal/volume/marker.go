package volume

import (
	"cmp"
	"fmt"
	"log/slog"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/internal/volume/reader"
	"github.com/tierfs/tierfs/marker"
)

// Before a step changes the timestamps of a segment's inode, it copies them to the segment's marker
// file, N.uploaded. Otherwise a crash during the step would make an old segment look new, and the
// broker's retention would keep it.

// markerSteps runs the durable steps that move a segment's marker between N.uploaded, the inode and
// the tombstones. Transfers, the namespace and crash recovery are all made of these steps.
type markerSteps struct {
	table      *Table
	damage     *Damage
	disk       *disk.Disk
	startFiles *reader.StartFiles
	deletions  *deletion.Queue
	unlinked   *unlinkedFiles
	log        *slog.Logger
}

// writeUploadedMarker writes N.uploaded for the segment with the given visible name, and gives it
// the segment's timestamps t.
func writeUploadedMarker(dir int, name string, rec marker.Marker, t linux.Times) error {
	if err := marker.Write(dir, backing.UploadedName(name), rec); err != nil {
		return err
	}
	return setMarkerTimes(dir, name, t)
}

// setMarkerTimes durably sets the timestamps of a segment's N.uploaded. name is the segment's
// visible name.
func setMarkerTimes(dir int, name string, t linux.Times) error {
	fd, err := linux.Open(dir, backing.UploadedName(name), unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if err := linux.SetTimes(fd, t); err != nil {
		return err
	}
	return durable.SyncFile(fd)
}

// markerTimes returns the segment's timestamps as saved in its N.uploaded.
func markerTimes(dir int, name string) (linux.Times, error) {
	var st unix.Stat_t
	err := linux.Stat(dir, backing.UploadedName(name), &st)
	return linux.TimesOf(&st), err
}

// finishInodeMarker completes the work of a daemon that was killed after it had written the marker
// into a segment's inode. It restores the inode's timestamps and fsyncs the inode. N.uploaded must
// not be removed before that.
func finishInodeMarker(d Dir, name string) error {
	fd, err := linux.Open(d.FD, backing.RemoteName(name), unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return linux.PathError("stat", backing.RemoteName(name), err)
	}
	saved, err := markerTimes(d.FD, name)
	if err != nil {
		return err
	}
	// The crash may have come before N.uploaded got the timestamps. Its own are then the newer
	// ones.
	if own := linux.TimesOf(&st); saved[1].Nano() < own[1].Nano() {
		if err := linux.SetTimes(fd, saved); err != nil {
			return err
		}
	}
	return durable.SyncFile(fd)
}

// convertToMarker truncates the inode of a file in the state Evicting or Rehydrating, writes the
// marker into it, and removes N.uploaded. If the disk fails after the truncation, the file is left
// in the state Rehydrating, with no rehydration in flight. The caller holds the file's lock
// exclusively.
func (ms *markerSteps) convertToMarker(op string, f *File, fd int) error {
	defer ms.table.fileChangedLocked(f)
	if err := ms.checkRemoteNames(f); err != nil {
		return err
	}

	// Keep the timestamps for the broker's retention. A rehydration has saved them already.
	if f.state == Evicting {
		var st unix.Stat_t
		if err := unix.Fstat(fd, &st); err != nil {
			return linux.PathError("stat", f.transferInfo().markerLink.name, err)
		}
		f.ensureTransfer().times = linux.TimesOf(&st)
	}

	// N.uploaded is removed last, because it is the only marker while the inode is empty.
	emptied, err := ms.writeInodeMarker(op+":empty", fd, *f.rec, f.transferInfo().times)
	switch {
	case err == nil:
		f.setState(Remote, byOperation)
		err = ms.removeUploadedMarker(op+":record", f)
		f.endTransfer()
		return err
	case emptied:
		f.setState(Rehydrating, byOperation) // the inode has neither data nor a marker, but N.uploaded exists
	}
	return err
}

// checkRemoteNames verifies on disk that every link of the file is named N.remote. A file that can
// be opened as N.log must never become a marker, and after a failure the segment table may be out
// of date.
func (ms *markerSteps) checkRemoteNames(f *File) error {
	for _, l := range f.links {
		dir, err := ms.disk.OpenDir(l.dir())
		if err != nil {
			return err
		}
		h, err := linux.HandleAt(dir, backing.RemoteName(l.name))
		_ = unix.Close(dir)
		if err != nil || h != f.handle {
			return fmt.Errorf("%s is not the segment that is being truncated: %w", backing.RemoteName(l.name), cmp.Or(err, error(unix.EIO)))
		}
	}
	return nil
}

// writeInodeMarker replaces the content of a segment's inode with the marker, and sets the inode's
// timestamps to t. emptied reports whether the data is gone, and is valid even after an error. The
// caller holds the file's lock exclusively.
func (ms *markerSteps) writeInodeMarker(step string, fd int, rec marker.Marker, t linux.Times) (emptied bool, err error) {
	err = ms.disk.Step(step, func() error {
		if err := unix.Ftruncate(fd, 0); err != nil {
			return linux.PathError("truncate", "", err)
		}
		emptied = true
		return backing.OverwriteMarker(fd, rec, t)
	})
	return emptied, err
}

// removeUploadedMarker durably removes the file's N.uploaded. The caller holds the file's lock.
func (ms *markerSteps) removeUploadedMarker(step string, f *File) error {
	if len(f.links) == 0 {
		return nil
	}
	dir, err := ms.disk.OpenDir(f.transferInfo().markerLink.dir())
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	return ms.disk.Step(step, func() error {
		return durable.Unlink(dir, backing.UploadedName(f.transferInfo().markerLink.name))
	})
}

// copyMarkerOut saves the marker of a remote file outside of the file's inode, which is about to be
// overwritten, and sets the state Rehydrating. The copy is N.uploaded, or the tombstone if the file
// is unlinked. The caller holds the file's lock exclusively.
func (ms *markerSteps) copyMarkerOut(step string, f *File, fd int) error {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return linux.PathError("stat", "", err)
	}
	if l, ok := f.primaryLink(); ok {
		dir, err := ms.disk.OpenDir(l.dir())
		if err != nil {
			return err
		}
		defer unix.Close(dir)
		write := func() error { return writeUploadedMarker(dir, l.name, *f.rec, linux.TimesOf(&st)) }
		if err := ms.disk.Step(step, write); err != nil {
			return err
		}
		f.ensureTransfer().markerLink = l
	} else if err := ms.unlinked.detachTombstone(step, f); err != nil {
		return err
	}
	f.setState(Rehydrating, byOperation)
	f.ensureTransfer().times = linux.TimesOf(&st)
	ms.table.fileChangedLocked(f)
	return nil
}
