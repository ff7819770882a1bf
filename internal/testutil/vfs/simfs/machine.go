// Package simfs takes the place of the kernel and of package fs in a synctest bubble. It resolves paths,
// checks permissions, and turns the calls below a mount point into calls of a volume. All files are real,
// so the commands of tierfs can work on a directory that is not mounted.
//
// It has no page cache and no threads: every write reaches the volume at once, from an unknown thread.
//
// # File times
//
// The kernel dates files by the real clock, and tierfs compares those times with each other and with the
// simulated clock. The simulated clock must therefore be in the past.
//
//   - A change through this package sets the mtime to the simulated time.
//   - [Machine.Date] does that for the files that tierfs itself has written.
//   - Birth times and ctimes stay real. Only their order matters, so the real clock is made to advance
//     before a segment's file is created.
//   - A new file keeps its real mtime while it is empty, because tierfs takes an mtime before the birth for
//     the log cleaner's.
package simfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/testutil/vfs"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/seed"
)

// Machine is a directory tree in which volumes can be mounted. Its methods are safe for concurrent use.
type Machine struct {
	root string

	// mu guards the fields below, and keeps the directories open during a call. It is never held while
	// simulated time passes.
	mu     sync.Mutex
	mounts map[string]*mount     // by mount point
	dirs   map[string]*directory // the open ones, by their path without symlinks
}

type mount struct {
	volume    *volume.Volume
	seeder    seed.Automatic // may be nil
	openFiles int            // guarded by Machine.mu
}

// New returns the machine whose files are below an existing directory. The caller must close it.
func New(root string) *Machine {
	return &Machine{root: root, mounts: map[string]*mount{}, dirs: map[string]*directory{}}
}

// Close closes the directories that the machine keeps open.
func (m *Machine) Close() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.forgetDirs()
}

// Mount covers a directory with a volume. seeder may be nil.
func (m *Machine) Mount(point string, v *volume.Volume, seeder seed.Automatic) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.forgetDirs()
	m.mounts[point] = &mount{volume: v, seeder: seeder}
}

// Unmount fails with EBUSY while a file of the mount is open.
func (m *Machine) Unmount(point string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mounts[point].openFiles > 0 {
		return linux.PathError("unmount", point, unix.EBUSY)
	}
	m.forgetDirs()
	delete(m.mounts, point)
	return nil
}

// Date gives the simulated time to the files that tierfs has written in a backing directory. Call it before
// and after tierfs opens the directory, and before a file with a marker is changed behind its back.
func (m *Machine) Date(dir string) error {
	m.Close() // tierfs may have replaced directories

	now := time.Now()
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		info, err := e.Info()
		if err != nil || info.Size() == 0 || !info.ModTime().After(now) {
			return err
		}
		return os.Chtimes(path, now, now)
	})
	return errors.Join(err, m.advanceRealClock())
}

// advanceRealClock returns when the next timestamp of the kernel will be later than all earlier ones. That
// takes up to 10 ms before Linux 6.13, and no time since then.
func (m *Machine) advanceRealClock() error {
	var first, st unix.Stat_t
	for i := 0; i < 2 || st.Ctim == first.Ctim; i++ {
		if i > 1 {
			_ = unix.Nanosleep(&unix.Timespec{Nsec: int64(time.Millisecond)}, nil) // an interruption only shortens it
		}
		if err := errors.Join(unix.UtimesNanoAt(unix.AT_FDCWD, m.root, nil, 0), unix.Stat(m.root, &st)); err != nil {
			return fmt.Errorf("touch %s: %w", m.root, err)
		}
		if i == 0 {
			first = st
		}
	}
	return nil
}

// A Process says who calls the file system, and how fast.
type Process struct {
	User       vfs.User // owns the new files
	Privileged bool     // no permission is checked
	// Pace is the simulated time that passes after each change. With any time above 0, the daemons react
	// to a change before the next one.
	Pace time.Duration
}

// Files returns the machine's file system as a process sees it.
func (m *Machine) Files(p Process) vfs.Files { return vfs.Files{FS: &process{m, p}} }
