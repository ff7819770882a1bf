package segments

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/marker"
)

// Before a step changes the timestamps of a segment's inode, it copies them to the segment's marker
// file, N.uploaded. Otherwise a crash during the step would make an old segment look new, and the
// broker's retention would keep it.

// writeUploadedMarker writes N.uploaded for the segment with the given visible name, and gives it
// the segment's timestamps t.
func writeUploadedMarker(dir int, name string, rec marker.Record, t fileTimes) error {
	if err := marker.Write(dir, backing.UploadedName(name), rec); err != nil {
		return err
	}
	return setMarkerTimes(dir, name, t)
}

// setMarkerTimes durably sets the timestamps of a segment's N.uploaded. name is the segment's
// visible name.
func setMarkerTimes(dir int, name string, t fileTimes) error {
	fd, err := sys.Open(dir, backing.UploadedName(name), unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if err := restoreTimes(fd, t); err != nil {
		return err
	}
	return durable.SyncFile(fd)
}

// markerTimes returns the segment's timestamps as saved in its N.uploaded.
func markerTimes(dir int, name string) (fileTimes, error) {
	var st unix.Stat_t
	err := sys.Stat(dir, backing.UploadedName(name), &st)
	return timesOf(&st), err
}

// finishInodeMarker completes the work of a daemon that was killed after it had written the marker
// into a segment's inode. It restores the inode's timestamps and fsyncs the inode. N.uploaded must
// not be removed before that.
func finishInodeMarker(d Dir, name string) error {
	fd, err := sys.Open(d.FD, backing.RemoteName(name), unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return sys.PathError("stat", backing.RemoteName(name), err)
	}
	saved, err := markerTimes(d.FD, name)
	if err != nil {
		return err
	}
	// The crash may have come before N.uploaded got the timestamps. Its own are then the newer
	// ones.
	if own := timesOf(&st); saved[1].Nano() < own[1].Nano() {
		if err := restoreTimes(fd, saved); err != nil {
			return err
		}
	}
	return durable.SyncFile(fd)
}

// convertToMarker truncates the inode of a file in the state Leaving or Filling, writes the marker
// into it, and removes N.uploaded. If the disk fails after the truncation, the file is left in the
// state Filling, with no rehydration in flight. The caller holds the file's lock exclusively.
func (v *Volume) convertToMarker(op string, f *File, fd int) error {
	defer v.fileChangedLocked(f)
	if err := v.checkRemoteNames(f); err != nil {
		return err
	}
	if f.state == Leaving {
		var st unix.Stat_t
		if err := unix.Fstat(fd, &st); err != nil {
			return sys.PathError("stat", f.transferInfo().markerLink.name, err)
		}
		f.ensureTransfer().times = timesOf(&st)
	}
	emptied, err := v.writeInodeMarker(op+":empty", fd, f.rec, f.transferInfo().times)
	switch {
	case err == nil:
		f.setState(Remote, byOperation)
		err = v.removeUploadedMarker(op+":record", f)
		f.endTransfer()
		return err
	case emptied:
		f.setState(Filling, byOperation) // the inode has neither data nor a marker, but N.uploaded exists
	}
	return err
}

// checkRemoteNames verifies on disk that every link of the file is named N.remote. A file that can
// be opened as N.log must never become a marker, and after a failure the catalog may be out of
// date.
func (v *Volume) checkRemoteNames(f *File) error {
	for _, l := range f.links {
		dir, err := v.openDir(l.dir)
		if err != nil {
			return err
		}
		h, err := handle.At(dir, backing.RemoteName(l.name))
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
func (v *Volume) writeInodeMarker(step string, fd int, rec marker.Record, t fileTimes) (emptied bool, err error) {
	err = v.step(step, func() error {
		if err := unix.Ftruncate(fd, 0); err != nil {
			return sys.PathError("truncate", "", err)
		}
		emptied = true
		b := rec.Marshal()
		if n, err := unix.Pwrite(fd, b[:], 0); err != nil || n != len(b) {
			return sys.PathError("write", "", cmp.Or(err, error(unix.EIO)))
		}
		if err := restoreTimes(fd, t); err != nil {
			return err
		}
		return sys.PathError("fsync", "", unix.Fsync(fd))
	})
	return emptied, err
}

// removeUploadedMarker durably removes the file's N.uploaded. The caller holds the file's lock.
func (v *Volume) removeUploadedMarker(step string, f *File) error {
	if len(f.links) == 0 {
		return nil
	}
	dir, err := v.openDir(f.transferInfo().markerLink.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	return v.step(step, func() error { return durable.Unlink(dir, backing.UploadedName(f.transferInfo().markerLink.name)) })
}

// swaps synchronizes swaps with lookups and listings. A swap is a rename of a backing file from
// N.log to N.remote or back, of which the kernel knows nothing.
//
// A lookup tries one name after the other, and must not miss a file that is swapped in between. It
// takes no lock, and retries if a swap has begun. A listing takes a lock (see [Volume.Unswapped]),
// because it must not see a file under both names or under neither.
type swaps struct {
	begun atomic.Int64 // number of swaps, incremented before the system call

	// listing is a striped lock over all directories. A listing holds its directory's stripe in
	// shared mode, and a swap holds it exclusively.
	listing [64]sync.RWMutex
	seed    maphash.Seed
}

func (s *swaps) init() { s.seed = maphash.MakeSeed() }

func (s *swaps) lock(dir handle.Handle) *sync.RWMutex {
	return &s.listing[maphash.String(s.seed, dir.Bytes)%uint64(len(s.listing))]
}

// swap runs rename, which swaps a name in the directory. The caller holds the file's lock, so that
// only one swap of the file runs at a time.
func (v *Volume) swap(dir handle.Handle, rename func() error) error {
	mu := v.swaps.lock(dir)
	mu.Lock()
	defer mu.Unlock()
	v.swaps.begun.Add(1)
	return rename()
}

// Unswapped calls read, which lists the directory that is open as dir. No backing file in that
// directory is renamed between N.log and N.remote during the call, so read sees each segment
// exactly once.
//
// read must open the directory itself, because on btrfs a descriptor does not list names that were
// created after it was opened. read must be quick, because evictions wait for it.
func (v *Volume) Unswapped(dir int, read func() error) error {
	h, err := handle.At(dir, "")
	if err != nil {
		return err
	}
	return v.withoutSwaps(h, read)
}

func (v *Volume) withoutSwaps(dir handle.Handle, read func() error) error {
	mu := v.swaps.lock(dir)
	mu.RLock()
	defer mu.RUnlock()
	return read()
}

// fileTimes is a file's access time and modification time.
type fileTimes [2]unix.Timespec

func timesOf(st *unix.Stat_t) fileTimes { return fileTimes{st.Atim, st.Mtim} }

// restoreTimes sets the timestamps of an open file.
func restoreTimes(fd int, t fileTimes) error {
	return sys.PathError("utimes", "", sys.Retry(func() error {
		return unix.UtimesNanoAt(unix.AT_FDCWD, fmt.Sprintf("/proc/self/fd/%d", fd), t[:], 0)
	}))
}
