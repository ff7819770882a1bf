package reserve

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/sys"
)

const (
	smallFiles = 8
	// smallLeast is how many bytes each small file has at least, on any file system and from any version.
	smallLeast = 32 << 10
	// stepTries is how many small files one step may use up. More would not help: another process takes the room first.
	stepTries = 3
	// smallTimes: small files are made when so many times the size of all is free.
	smallTimes = 4

	attrName  = "trusted.tierfs.%d"
	attrBytes = 15 << 10 // of one attribute: nearly a node of btrfs
)

// smallFile says what each small file holds: as much as the file system wants to see free before it begins the smallest change,
// which may be far more than the change takes.
type smallFile struct {
	bytes int64
	// attrs is the number of extended attributes of attrBytes. btrfs keeps them where it keeps names and inodes, for which it has
	// other room than for data.
	attrs int
}

// smallFileOn returns that for a file system by its magic number.
func smallFileOn(filesystem int64) smallFile {
	switch filesystem {
	case unix.XFS_SUPER_MAGIC:
		return smallFile{bytes: 512 << 10} // a create wants about 200 KiB
	case unix.BTRFS_SUPER_MAGIC:
		return smallFile{bytes: 256 << 10, attrs: 128} // a rename wants some 3 MiB of metadata, which two files have
	}
	return smallFile{bytes: smallLeast}
}

// needs is how many bytes of the disk must be free before small files are made.
func (s smallFile) needs() int64 {
	return smallTimes * smallFiles * (s.bytes + 2*int64(s.attrs)*attrBytes) // btrfs keeps metadata twice
}

// steps are the small files, for tierfs' own steps. Its lock is a leaf.
type steps struct {
	log   *slog.Logger
	point func(name string, do func() error) error

	mu    sync.Mutex
	dir   int          // -1: there is none
	each  smallFile    // on this file system
	files map[int]bool // the files that are there, by number; false: with less than each should have
}

func (s *steps) open(stateDir int) {
	s.dir, s.files = -1, map[int]bool{}
	dir, err := durable.Mkdir(stateDir, Dir, 0o700)
	if err != nil {
		s.log.Warn("cannot allocate the disk reserve; uploads and evictions stop if the disk fills up completely", "err", err)
		return
	}
	s.dir, s.each = dir, smallFile{bytes: smallLeast}
	var disk unix.Statfs_t
	if unix.Fstatfs(dir, &disk) == nil {
		s.each = smallFileOn(disk.Type)
	}
	for i := range smallFiles {
		var st unix.Stat_t
		if err := sys.Stat(dir, smallName(i), &st); err != nil {
			continue
		}
		if st.Blocks*512 < smallLeast { // a crash cut it short
			_ = sys.Unlink(dir, smallName(i), 0) // if that fails, fill completes it
			continue
		}
		s.files[i] = st.Blocks*512 >= s.each.bytes
	}
}

func (s *steps) close() {
	if s.dir >= 0 {
		_ = unix.Close(s.dir)
	}
}

func smallName(i int) string { return fmt.Sprintf("%02d", i) }

// Step runs one of tierfs' own durable steps. Where the disk has no room for it, it runs again with what a small file gives back,
// at most three times.
func (r *Reserve) Step(do func() error) error {
	for tries := 0; ; tries++ {
		err := do()
		if !NoSpace(err) || tries == stepTries || !r.steps.give() {
			return err
		}
	}
}

// RoomForStep fails with ENOSPC if there is room for a small file neither on the disk nor in the reserve.
func (r *Reserve) RoomForStep() error {
	disk, err := SpaceOf(r.disk)
	if err != nil {
		return err
	}
	r.steps.fill()
	if disk.Full && !r.steps.any() {
		return unix.ENOSPC
	}
	return nil
}

// any reports whether there is a file to give back.
func (s *steps) any() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.files) > 0
}

// give removes one file, and reports whether there was one. The removal is durable, because a file system may not use the blocks
// again before.
func (s *steps) give() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.files {
		err := s.point("reserve:give", func() error { return durable.Unlink(s.dir, smallName(i)) })
		if errors.Is(err, unix.ENOENT) { // somebody else removed it
			delete(s.files, i)
			continue
		}
		if err != nil {
			s.log.Warn("cannot release part of the disk reserve", "err", err)
			return false
		}
		delete(s.files, i)
		s.log.Info("the disk is full; released part of the disk reserve", "left", int64(len(s.files))*s.each.bytes)
		return true
	}
	return false
}

// whole reports whether all files are there with all that they should have. The caller holds the lock.
func (s *steps) whole() bool {
	for i := range smallFiles {
		if !s.files[i] {
			return false
		}
	}
	return true
}

// fill makes the files that are missing, and completes those that an older version made smaller, if the disk has room.
func (s *steps) fill() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dir < 0 || s.whole() {
		return
	}
	if disk, err := SpaceOf(s.dir); err != nil || disk.Available < s.each.needs() {
		return
	}
	for i := range smallFiles {
		if s.files[i] {
			continue
		}
		if err := s.point("reserve:take", func() error { return s.each.create(s.dir, smallName(i)) }); err != nil {
			s.log.Warn("cannot allocate part of the disk reserve", "err", err)
			return
		}
		s.files[i] = true
	}
}

// create makes a small file, or completes it. It is not synced: nothing is lost if a crash takes it back. The blocks come last, because
// open knows by them whether a file is whole.
func (s smallFile) create(dir int, name string) error {
	var st unix.Stat_t
	existed := sys.Stat(dir, name, &st) == nil
	fd, err := sys.Open(dir, name, unix.O_WRONLY|unix.O_CREAT|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	for i := 0; i < s.attrs && err == nil; i++ {
		err = unix.Fsetxattr(fd, fmt.Sprintf(attrName, i), make([]byte, attrBytes), 0)
	}
	if err == nil {
		err = sys.Retry(func() error { return unix.Fallocate(fd, 0, 0, s.bytes) })
	}
	if errors.Is(err, unix.EOPNOTSUPP) {
		_, err = sys.Writer(fd).WriteAt(make([]byte, s.bytes), 0)
	}
	if err != nil {
		if !existed {
			_ = sys.Unlink(dir, name, 0)
		}
		return sys.PathError("fallocate", name, err)
	}
	return nil
}
