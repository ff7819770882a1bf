package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/holder"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/mountinfo"
	"github.com/tierfs/tierfs/tier"
)

// sourceDir is the source directory. It is opened before the mount covers it, and locked
// against another `tierfs mount` that starts at the same time.
type sourceDir struct {
	fd    int
	known bool // tierfs has mounted it before
	older bool // the last mount was by a version that does not return a source to its broker at the unmount
	plain bool // nothing is left of its volume in the store
}

// openSource opens the source and checks that it can be mounted now: that no other tierfs and no
// other process uses it. It changes nothing on disk.
func openSource(c *config.Config, log *slog.Logger) (*sourceDir, error) {
	for _, point := range []string{c.Mount.Mountpoint, c.Mount.Source} {
		if err := clearMount(point, log); err != nil {
			return nil, err
		}
		if err := mustBeDirectory(point); err != nil {
			return nil, err
		}
	}
	fd, err := unix.Open(c.Mount.Source, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: c.Mount.Source, Err: err}
	}
	s := &sourceDir{fd: fd}
	for _, look := range []func() error{
		func() error { return s.checkHandles(c.Mount.Source) },
		func() error { return s.lock(c.Mount.Source) },
		func() error { return s.checkPlace(c, log) },
		func() error { return s.checkState(c.Mount.Source) },
		func() error { return s.checkUnused(c.Mount.Source) },
	} {
		if err := look(); err != nil {
			return nil, errors.Join(err, unix.Close(fd))
		}
	}
	return s, nil
}

// inheritSource returns the source of a mount that is taken over. It uses the previous daemon's
// descriptor, because the path leads into the mount.
func inheritSource(keep *holder.Keeper) (*sourceDir, error) {
	fd, err := inherit(keep, keptSource)
	if err != nil {
		return nil, err
	}
	return &sourceDir{fd: fd, known: true}, nil
}

// checkHandles returns an error if the source's file system cannot name files by handles.
func (s *sourceDir) checkHandles(path string) error {
	if _, err := handle.At(s.fd, ""); !errors.Is(err, unix.EOPNOTSUPP) {
		return err
	}
	return fmt.Errorf("%s is on a file system without file handles, such as the overlayfs of "+
		"a container; use a directory on ext4, XFS or btrfs (in a container, a volume)", path)
}

// checkState returns an error if something is missing in .tierfs that evicted segments need.
func (s *sourceDir) checkState(path string) error {
	if err := source.CheckState(context.Background(), s.fd); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// checkUnused returns an error that names a process with open files in the source, if there is one.
func (s *sourceDir) checkUnused(path string) error {
	u, used, err := whoUsesSource(path)
	if used {
		return &usedError{path, u}
	}
	return err
}

// usedError: nothing but a process with open files keeps a source from being mounted.
type usedError struct {
	path string
	by   user
}

func (e *usedError) Error() string {
	return fmt.Sprintf("%s is in use: %s open; stop that process, mount, and start it again", e.path, e.by)
}

// lock locks the source against other starts, and checks that no other tierfs serves it. It also sets
// known and older.
func (s *sourceDir) lock(path string) (err error) {
	if err := unix.Flock(s.fd, unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return inUse(path)
	}
	parked, err := source.Parked(s.fd)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if parked { // nobody serves it
		s.known = true
		return nil
	}
	if s.known, err = tier.Known(s.fd); err != nil {
		return fmt.Errorf("%s/.tierfs: %w", path, err)
	}
	guarded, err := source.Guarded(s.fd)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	s.older = s.known && !guarded
	lock, err := unix.Openat(s.fd, ".tierfs/lock", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NOFOLLOW, 0)
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("%s/.tierfs/lock: %w", path, err)
	}
	defer unix.Close(lock)
	if err := unix.Flock(lock, unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return inUse(path)
	}
	return nil
}

func inUse(path string) error {
	return fmt.Errorf("%s: another tierfs process is using this directory; `findmnt -t %s` shows its mount point, and `tierfs unmount` stops it", path, mountinfo.FSType)
}

// mustBeDirectory returns an error if a path is no directory.
func mustBeDirectory(path string) error {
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

// answerGrace is how long a mount may take to answer before it counts as stuck.
const answerGrace = 10 * time.Second

// clearMount detaches dead tierfs mounts from a path, and refuses living ones.
func clearMount(path string, log *slog.Logger) error {
	for {
		m, ok, err := mountinfo.At(path)
		if err != nil {
			return err
		}
		if !ok || m.Type != mountinfo.FSType {
			return nil
		}
		alive, err := answers(m.Point)
		if err != nil {
			return err
		}
		if alive {
			return fmt.Errorf("%s is already mounted by tierfs; `tierfs unmount %[1]s` unmounts "+
				"it, and `tierfs upgrade %[1]s` hands the mount over to this binary", m.Point)
		}
		log.Warn("replacing a dead tierfs mount", "mountpoint", m.Point, "volume", m.Source)
		if err := unix.Unmount(m.Point, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW); err != nil {
			return fmt.Errorf("detach the dead mount on %s: %w", m.Point, err)
		}
	}
}

// answers reports whether the daemon of a mount is alive, by a statfs, which the kernel always passes on to it.
func answers(point string) (bool, error) {
	result := make(chan error, 1)
	go func() {
		var st unix.Statfs_t
		result <- unix.Statfs(point, &st)
	}()
	timer := time.NewTimer(answerGrace)
	defer timer.Stop()
	select {
	case err := <-result:
		if errors.Is(err, unix.ENOTCONN) || errors.Is(err, unix.ECONNABORTED) {
			return false, nil
		}
		return true, nil // another error comes from a living daemon
	case <-timer.C: // the goroutine ends with this process, which ends now
		return false, fmt.Errorf("the tierfs mount on %s does not respond; kill its process, then mount again", filepath.Clean(point))
	}
}

// raiseFileLimit raises the limit of open files to the maximum, and warns if that is low.
func raiseFileLimit(log *slog.Logger) {
	limit, err := holder.RaiseFileLimit()
	switch {
	case err != nil:
		log.Warn("cannot raise the open file limit", "err", err)
	case limit < 65536:
		log.Warn("the open file limit is too low for a broker; raise LimitNOFILE", "limit", limit)
	}
}
