package tier

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/marker"
)

// The record beside a file, N.uploaded, keeps the file's times as its own as soon
// as a step is about to move those of the file: a crash in between does not make
// an old segment a new one, which retention would keep.

// writeUploadedMarker puts a record beside the visible name, with the times of its file.
func writeUploadedMarker(dir int, name string, rec marker.Record, t fileTimes) error {
	if err := marker.Write(dir, source.UploadedName(name), rec); err != nil {
		return err
	}
	return setMarkerTimes(dir, name, t)
}

// setMarkerTimes gives the record beside the visible name the times of its file,
// durably.
func setMarkerTimes(dir int, name string, t fileTimes) error {
	fd, err := sys.Open(dir, source.UploadedName(name), unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if err := restoreTimes(fd, t); err != nil {
		return err
	}
	return durable.SyncFile(fd)
}

// markerTimes returns the times that the record beside the visible name keeps.
func markerTimes(dir int, name string) (fileTimes, error) {
	var st unix.Stat_t
	err := sys.Stat(dir, source.UploadedName(name), &st)
	return timesOf(&st), err
}

// finishInodeMarker ends what a predecessor began that was killed when it had written the
// record into the inode: the file gets its times back, and is durable. Until then
// the record beside it is needed.
func finishInodeMarker(d Dir, name string) error {
	fd, err := sys.Open(d.FD, source.RemoteName(name), unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return sys.PathError("stat", source.RemoteName(name), err)
	}
	saved, err := markerTimes(d.FD, name)
	if err != nil {
		return err
	}
	// The record may be the one that has yet to get them: then it is the newer one.
	if own := timesOf(&st); saved[1].Nano() < own[1].Nano() {
		if err := restoreTimes(fd, saved); err != nil {
			return err
		}
	}
	return durable.SyncFile(fd)
}

// convertToMarker makes the inode of a file that is leaving, or was being filled, its
// marker, and removes the record beside it. If the disk fails it in between, the
// file is one that is filled by nobody. The caller holds the file's lock
// exclusively.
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
		f.setState(Filling, byOperation) // neither bytes nor a record in the inode, the record beside it
	}
	return err
}

// checkRemoteNames makes sure that no name of the file below is the broker's own: a
// file that can be opened as N.log must never become a marker. After a failure the
// catalog may know less than the disk.
func (v *Volume) checkRemoteNames(f *File) error {
	for _, l := range f.links {
		dir, err := v.openDir(l.dir)
		if err != nil {
			return err
		}
		h, err := handle.At(dir, source.RemoteName(l.name))
		_ = unix.Close(dir)
		if err != nil || h != f.handle {
			return fmt.Errorf("%s is not the segment that is being truncated: %w", source.RemoteName(l.name), cmp.Or(err, error(unix.EIO)))
		}
	}
	return nil
}

// writeInodeMarker writes the record into the file's own inode, which loses its bytes
// and has the given times afterwards. It tells whether the bytes are gone, also
// when it fails. The caller holds the file's lock exclusively.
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

// removeUploadedMarker removes the record beside a file. The caller holds its lock.
func (v *Volume) removeUploadedMarker(step string, f *File) error {
	if len(f.links) == 0 {
		return nil
	}
	dir, err := v.openDir(f.transferInfo().markerLink.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	return v.step(step, func() error { return durable.Unlink(dir, source.UploadedName(f.transferInfo().markerLink.name)) })
}

// A swap is a system call that changes a segment's name below, N.log to N.remote
// or back, behind the kernel's back. Lookups try one name after the other and must
// not miss a file that is swapped in between; they take no lock, but look again.
// Listings do (see [Volume.Unswapped]): one must not see a file under both of its
// names, or under none.
type swaps struct {
	begun atomic.Int64 // counted before the system call

	// listing is held shared by each listing and exclusively by each swap, one lock
	// for many directories: they meet only where they share it.
	listing [64]sync.RWMutex
	seed    maphash.Seed
}

func (s *swaps) init() { s.seed = maphash.MakeSeed() }

func (s *swaps) lock(dir handle.Handle) *sync.RWMutex {
	return &s.listing[maphash.String(s.seed, dir.Bytes)%uint64(len(s.listing))]
}

// swap runs the system call that swaps a name of the directory. The caller holds
// the lock of the file, so that there is one swap of it at a time.
func (v *Volume) swap(dir handle.Handle, rename func() error) error {
	mu := v.swaps.lock(dir)
	mu.Lock()
	defer mu.Unlock()
	v.swaps.begun.Add(1)
	return rename()
}

// Unswapped runs read, which lists the directory that is open as dir, while no segment's
// name below changes there: it sees each of them once. read has to open the directory
// itself: on btrfs a descriptor lists no name that was made after it was opened. read
// must be quick, because evictions wait for it.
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

// fileTimes are a file's times of access and modification.
type fileTimes [2]unix.Timespec

func timesOf(st *unix.Stat_t) fileTimes { return fileTimes{st.Atim, st.Mtim} }

// restoreTimes restores the times of an open file.
func restoreTimes(fd int, t fileTimes) error {
	return sys.PathError("utimes", "", sys.Retry(func() error {
		return unix.UtimesNanoAt(unix.AT_FDCWD, fmt.Sprintf("/proc/self/fd/%d", fd), t[:], 0)
	}))
}
