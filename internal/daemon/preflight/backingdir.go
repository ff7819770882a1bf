package preflight

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
	"github.com/tierfs/tierfs/internal/volume/disk"
)

// BackingDir is an open backing directory. It is opened before the mount covers its path, and is
// locked against a concurrent `tierfs mount`.
type BackingDir struct {
	FD    int  // the caller closes it, which releases the lock
	Known bool // tierfs has mounted the directory before
	// HandedBack is set if the last unmount has unlocked the directory for a broker without tierfs.
	HandedBack bool
}

// Open opens the backing directory and checks that it can be mounted now: it is the right
// directory, and neither tierfs nor another process uses it. Open detaches a dead tierfs mount from
// the path, and changes nothing on disk.
func Open(c *config.Config, log *slog.Logger) (*BackingDir, error) {
	s, err := OpenInUse(c, log)
	if err != nil {
		return nil, err
	}
	if err := s.CheckUnused(c.Mount.Source); err != nil {
		return nil, errors.Join(err, unix.Close(s.FD))
	}
	return s, nil
}

// OpenInUse is [Open] without [BackingDir.CheckUnused], for a directory whose broker may be running.
func OpenInUse(c *config.Config, log *slog.Logger) (*BackingDir, error) {
	for _, point := range []string{c.Mount.Mountpoint, c.Mount.Source} {
		if err := clearMount(point, log); err != nil {
			return nil, err
		}
		if err := CheckDirectory(point); err != nil {
			return nil, err
		}
	}
	fd, err := unix.Open(c.Mount.Source, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: c.Mount.Source, Err: err}
	}
	s := &BackingDir{FD: fd}
	for _, check := range []func() error{
		func() error { return s.checkHandles(c.Mount.Source) },
		func() error { return s.lock(c.Mount.Source) },
		func() error { return s.checkPath(c, log) },
		func() error { return s.checkState(c.Mount.Source) },
	} {
		if err := check(); err != nil {
			return nil, errors.Join(err, unix.Close(fd))
		}
	}
	return s, nil
}

// checkHandles returns an error if the backing file system does not support file handles.
func (s *BackingDir) checkHandles(path string) error {
	if _, err := linux.HandleAt(s.FD, ""); !errors.Is(err, unix.EOPNOTSUPP) {
		return err
	}
	return fmt.Errorf("%s is on a file system without file handles, such as the overlayfs of "+
		"a container; use a directory on ext4, XFS or btrfs (in a container, a volume)", path)
}

// checkState returns an error if .tierfs lacks state that evicted segments need.
func (s *BackingDir) checkState(path string) error {
	if err := backing.CheckState(context.Background(), s.FD); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// CheckUnused returns an error that names a process with open files in the backing directory, if
// there is one.
func (s *BackingDir) CheckUnused(path string) error {
	u, used, err := linux.OpenersIn(path)
	if used {
		return &OpenFilesError{path, u}
	}
	return err
}

// OpenFilesError means that only a process with open files keeps a directory from being mounted.
type OpenFilesError struct {
	Path string
	By   linux.Process
}

func (e *OpenFilesError) Error() string {
	return fmt.Sprintf("%s is in use: %s open; stop that process, mount, and start it again", e.Path, e.By)
}

// lock locks the backing directory against concurrent startups, and checks that no other daemon
// serves it. It also sets the other fields.
func (s *BackingDir) lock(path string) (err error) {
	if err := unix.Flock(s.FD, unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return LockedError(path)
	}
	s.HandedBack, err = backing.IsPacked(s.FD)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if s.HandedBack { // no daemon serves a parked directory
		s.Known = true
		return nil
	}
	s.Known, err = disk.Known(s.FD)
	if err != nil {
		return fmt.Errorf("%s/.tierfs: %w", path, err)
	}
	lock, err := linux.Open(s.FD, ".tierfs/lock", unix.O_RDWR, 0)
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	defer unix.Close(lock)
	if err := unix.Flock(lock, unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return LockedError(path)
	}
	return nil
}

// LockedError returns the error for a directory that another tierfs process has locked.
func LockedError(path string) error {
	return fmt.Errorf("%s: another tierfs process is using this directory; `findmnt -t %s` shows its mount point, and `tierfs unmount` stops it", path, mountinfo.FSType)
}

// CheckDirectory returns an error if path is not a directory.
func CheckDirectory(path string) error {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return fmt.Errorf("%s: no such directory; create it, or correct the path", path)
	case err != nil:
		return err
	case !info.IsDir():
		return fmt.Errorf("%s: not a directory; name the directory that the broker writes to", path)
	}
	return nil
}

// responseTimeout is how long a mount may take to respond before it counts as hung.
const responseTimeout = 10 * time.Second

// clearMount detaches dead tierfs mounts from a path. It fails if a running daemon serves the path.
func clearMount(path string, log *slog.Logger) error {
	for {
		m, ok, err := mountinfo.At(path)
		if err != nil {
			return err
		}
		if !ok || m.Type != mountinfo.FSType {
			return nil
		}
		if err := CheckNotServed(path); err != nil {
			return err
		}
		log.Warn("replacing a dead tierfs mount", "mountpoint", m.Point, "volume", m.Source)
		if _, err := mountinfo.Remove(m.Point); err != nil {
			return err
		}
	}
}

// CheckNotServed returns an error if a running daemon serves a mount on the path.
func CheckNotServed(path string) error {
	m, ok, err := mountinfo.At(path)
	if !ok || m.Type != mountinfo.FSType {
		return err
	}
	switch mountinfo.Probe(m.Point, responseTimeout) {
	case mountinfo.Served:
		return fmt.Errorf("%s is already mounted by tierfs; `tierfs unmount %[1]s` unmounts "+
			"it, and `tierfs upgrade %[1]s` hands the mount over to this binary", m.Point)
	case mountinfo.Hung:
		return fmt.Errorf("the tierfs mount on %s does not respond; kill its process, then mount again", m.Point)
	}
	return nil
}
