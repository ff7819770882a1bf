package seed

import (
	"errors"
	"io/fs"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/volume/disk"
)

// The Tracker's directories in .tierfs.
const (
	// StagingDir contains the partition directories that are being built or were rolled back.
	StagingDir = "planting"
	// UnopenedDir has a note for each seeded directory that no broker has opened. The note has the
	// directory's name, and contains its file handle.
	UnopenedDir = "planted"
	// FreshDir has an empty note for each directory that was seeded since the broker started. The
	// completed recovery point checkpoint is built there, too.
	FreshDir = "fresh"
)

// BrokerLock is Kafka's lock file in the root. Kafka opens the file before it loads any partition,
// keeps it open, and deletes it at a clean shutdown.
const BrokerLock = ".lock"

// Namespace is the part of the volume through which a Tracker removes a seeded directory. The
// Tracker may hold its lock during a call of RenamePartitions.
type Namespace interface {
	// Names returns the names in a directory as the broker sees them.
	Names(d disk.Dir) ([]string, error)
	Unlink(d disk.Dir, name string) error
	Rmdir(d disk.Dir, name string) error
	// RenamePartitions updates the segment table after a directory was renamed.
	RenamePartitions(oldPath, newPath string)
}

// A Tracker tracks seeded partitions from the moment they appear in the root until the broker has
// opened them.
//
// At startup, Kafka sets a partition directory that is not assigned to it aside as a stray, and
// never uses it again. The Tracker therefore writes a durable note before a directory appears,
// removes the note before the broker's first open for writing succeeds, and rolls back every
// directory that still has a note when a broker starts.
type Tracker struct {
	disk      *disk.Disk
	namespace Namespace
	log       *slog.Logger

	rolledBack chan struct{} // see Attached.RolledBack

	onNames  atomic.Pointer[func()] // see OnNames
	deleting sync.WaitGroup         // goroutines that delete rolled-back directories

	// These two fields let the broker's requests skip the lock while nothing is seeded.
	numUnopened atomic.Int64 // len(unopened)
	anyFresh    atomic.Bool  // set if any daemon has seeded a partition since the broker started

	mu       sync.Mutex              // guards the fields below; held across disk I/O
	notes    int                     // descriptor of UnopenedDir; -1 until that exists
	lockFile linux.Handle            // handle of BrokerLock
	startups int64                   // counts the broker startups that the Tracker has seen
	unopened map[linux.Handle]string // names of the directories that have a note
	// fresh contains the directories that were seeded since the broker started. Of those that a
	// previous daemon seeded, it contains only the ones that were still unopened at the takeover.
	fresh map[linux.Handle]bool
	// namesCached is set if the kernel may have cached the name of a directory in unopened.
	namesCached bool
}

// NewTracker returns the Tracker of a volume. The caller must call Load before the volume is
// scanned.
func NewTracker(d *disk.Disk, namespace Namespace, log *slog.Logger) *Tracker {
	return &Tracker{
		disk: d, namespace: namespace, log: log, rolledBack: make(chan struct{}, 1),
		notes: -1, unopened: map[linux.Handle]string{}, fresh: map[linux.Handle]bool{},
	}
}

// Wait waits for the background deletions of rolled-back directories.
func (t *Tracker) Wait() { t.deleting.Wait() }

// Close waits for the background deletions, and closes the Tracker's descriptors.
func (t *Tracker) Close() {
	t.Wait()
	if t.notes >= 0 {
		_ = unix.Close(t.notes)
	}
}

// OnNames sets the function that is called when names in the backing directory have changed without
// the kernel's knowledge. The function must not wait for the kernel.
func (t *Tracker) OnNames(f func()) { t.onNames.Store(&f) }

// openStaging opens StagingDir, and creates it if necessary.
func (t *Tracker) openStaging() (int, error) { return durable.Mkdir(t.disk.State, StagingDir, 0o700) }

// publish writes the notes for a directory, and moves the directory from staging into the root. It
// fails if a broker startup comes between the two. The notes are written without the lock, for
// which the broker's requests wait. If to has a handle, that empty directory is replaced.
func (t *Tracker) publish(staging int, from, to Entry) error {
	dir := from.Handle
	name := to.Name
	startups, err := t.beginPublishing()
	if err != nil {
		return err
	}
	if err := t.noteFresh(name); err != nil {
		return err
	}
	write := func() error { return durable.WriteFile(t.notes, name, []byte(dir.String()), 0o600) }
	if err := t.disk.Step("plant:note", write); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unopened[dir] = name
	t.fresh[dir] = true
	t.anyFresh.Store(true)
	t.numUnopened.Store(int64(len(t.unopened)))
	if t.startups != startups {
		return errors.New("the broker has restarted meanwhile; run the command again when it has started")
	}
	flags := uint(unix.RENAME_NOREPLACE)
	if !to.Handle.IsZero() {
		if now, err := linux.HandleAt(t.disk.Root, name); err != nil || now != to.Handle {
			return errors.Join(errors.New("the broker's empty directory was renamed or removed meanwhile"), err)
		}
		flags = 0
	}
	return t.disk.Step("plant:rename", func() error { return linux.Rename(staging, from.Name, t.disk.Root, name, flags) })
}

// beginPublishing makes the Tracker watch for broker startups, and returns their number so far.
func (t *Tracker) beginPublishing() (startups int64, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.notes < 0 {
		fd, err := durable.Mkdir(t.disk.State, UnopenedDir, 0o700)
		if err != nil {
			return 0, err
		}
		t.notes = fd
	}
	lockFile, err := linux.HandleAt(t.disk.Root, BrokerLock)
	if err != nil {
		return 0, err
	}
	t.lockFile = lockFile
	t.anyFresh.Store(true)
	return t.startups, nil
}

// forget durably removes the note of a directory, if it has one. The directory is then never rolled
// back.
func (t *Tracker) forget(dir linux.Handle) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	name, ok := t.unopened[dir]
	if !ok {
		return nil
	}
	if err := t.disk.Step("plant:taken", func() error { return t.removeNote(name) }); err != nil {
		return err
	}
	delete(t.unopened, dir)
	t.numUnopened.Store(int64(len(t.unopened)))
	return nil
}

func (t *Tracker) removeNote(name string) error {
	return disk.IgnoreENOENT(durable.Unlink(t.notes, name))
}

// Unopened reports whether a directory was seeded and no broker has opened it yet, so that it may
// be rolled back. The kernel may then cache its name only for [backing.UnopenedTimeout], which a
// rollback waits for. Unopened costs one atomic load while there is no such directory.
func (t *Tracker) Unopened(dir linux.Handle) bool {
	if t.numUnopened.Load() == 0 {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	_, ok := t.unopened[dir]
	t.namesCached = t.namesCached || ok
	return ok
}

// AnyFresh reports whether any directory was seeded since the broker started. It costs one atomic
// load.
func (t *Tracker) AnyFresh() bool { return t.anyFresh.Load() }

// IsFresh reports whether one of the directories was seeded since the broker started. A broker that
// opens existing segments in such a directory is not necessarily starting.
func (t *Tracker) IsFresh(dirs []linux.Handle) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.ContainsFunc(dirs, func(dir linux.Handle) bool { return t.fresh[dir] })
}

// BeforeCreate is called before a file is created. A broker that creates its lock file is starting.
func (t *Tracker) BeforeCreate(d disk.Dir, name string) {
	if name == BrokerLock && t.anyFresh.Load() && t.disk.IsRoot(d) {
		t.prepareStartup()
	}
}

// BeforeOpen is called before a file is opened for writing. dirs returns the directories in which
// the file has a name, and is called with no lock held. BeforeOpen costs one atomic load while
// nothing is seeded.
func (t *Tracker) BeforeOpen(file linux.Handle, dirs func() []linux.Handle) error {
	if !t.anyFresh.Load() {
		return nil
	}
	t.mu.Lock()
	starting := file == t.lockFile
	t.mu.Unlock()
	if starting {
		t.prepareStartup()
		return nil
	}
	for _, dir := range dirs() {
		if err := t.forget(dir); err != nil {
			return err
		}
	}
	return nil
}

// namesChanged reports that the Tracker has changed names without the kernel's knowledge.
func (t *Tracker) namesChanged() {
	if notify := t.onNames.Load(); notify != nil && *notify != nil {
		(*notify)()
	}
}

// withNames calls do with a directory in .tierfs and its names, unless the directory is missing or
// empty.
func (t *Tracker) withNames(name string, do func(dir int, names []string) error) error {
	d, err := disk.OpenSubdir(t.disk.State, name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(d.FD)
	names, err := linux.Names(d.FD)
	if err != nil || len(names) == 0 {
		return err
	}
	return do(d.FD, names)
}
