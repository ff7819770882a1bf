package vfs

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

// OS returns the file system of this process.
func OS() FS { return osFS{} }

type osFS struct{}

func (osFS) OpenFile(path string, flag int) (File, error) {
	f, err := os.OpenFile(path, flag, 0o644)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

func (osFS) Stat(path string) (Info, error) {
	return stat(path, func(st *unix.Stat_t) error { return unix.Stat(path, st) })
}

func (osFS) Lstat(path string) (Info, error) {
	return stat(path, func(st *unix.Stat_t) error { return unix.Lstat(path, st) })
}

func stat(path string, call func(*unix.Stat_t) error) (Info, error) {
	var st unix.Stat_t
	err := linux.Retry(func() error { return call(&st) })
	return InfoOf(&st), linux.PathError("stat", path, err)
}

func (osFS) Names(dir string) ([]string, error) {
	f, err := os.OpenFile(dir, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	names, err := f.Readdirnames(0)
	slices.Sort(names)
	return names, errors.Join(err, f.Close())
}

func (osFS) SyncDir(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

func (osFS) Mkdir(path string) error                   { return os.Mkdir(path, 0o755) }
func (osFS) Symlink(target, path string) error         { return os.Symlink(target, path) }
func (osFS) Readlink(path string) (string, error)      { return os.Readlink(path) }
func (osFS) Link(from, to string) error                { return os.Link(from, to) }
func (osFS) Rename(from, to string) error              { return os.Rename(from, to) }
func (osFS) Remove(path string) error                  { return os.Remove(path) }
func (osFS) Chmod(path string, mode fs.FileMode) error { return os.Chmod(path, mode) }
func (osFS) Chown(path string, user User) error        { return os.Chown(path, user.UID, user.GID) }
func (osFS) SetModTime(path string, t time.Time) error { return os.Chtimes(path, time.Time{}, t) }

type osFile struct{ *os.File }

func (f osFile) Stat() (Info, error) {
	return stat(f.Name(), func(st *unix.Stat_t) error { return unix.Fstat(int(f.Fd()), st) })
}

func (f osFile) PunchHole(off, size int64) error {
	err := linux.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, size)
	return linux.PathError("fallocate", f.Name(), err)
}

func (f osFile) Lock() error {
	return linux.PathError("lock", f.Name(), unix.FcntlFlock(f.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}))
}
