package segments

// Lock order: File.mu, then seeder.mu, then Volume.mu.

import (
	"errors"
	"io/fs"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/base/sys"
)

// The seeder's directories in .tierfs.
const (
	// stagingDir contains the partition directories that are being built or were rolled back.
	stagingDir = "planting"
	// unopenedDir has a note for each seeded directory that no broker has opened. The note has the
	// directory's name, and contains its file handle.
	unopenedDir = "planted"
	// freshDir has an empty note for each directory that was seeded since the broker started. The
	// completed recovery point checkpoint is built there, too.
	freshDir = "fresh"
)

// brokerLock is Kafka's lock file in the root. Kafka opens the file before it loads any partition,
// keeps it open, and deletes it at a clean shutdown.
const brokerLock = ".lock"

// seedCatalog is the part of the volume's namespace that the seeder uses.
type seedCatalog interface {
	List(d Dir) ([]ListEntry, error)
	Unlink(d Dir, name string) error
	Rmdir(d Dir, name string) error
	renamePartitions(oldPath, newPath string)
	isRoot(d Dir) bool
}

// A seeder tracks seeded partitions from the moment they appear in the root until the broker has
// opened them.
//
// At startup, Kafka sets a partition directory that is not assigned to it aside as a stray, and
// never uses it again. The seeder therefore writes a durable note before a directory appears,
// removes the note before the broker's first open for writing succeeds, and rolls back every
// directory that still has a note when a broker starts.
type seeder struct {
	root, stateDir int // descriptors of the backing directory and of .tierfs, owned by the volume
	catalog        seedCatalog
	step           func(name string, do func() error) error // Volume.step
	log            *slog.Logger

	syncs      groupSync
	copySlots  chan struct{} // has an element for each segment that is being copied
	rolledBack chan struct{} // see Attached.RolledBack

	onNames  atomic.Pointer[func()] // see Volume.OnNames
	deleting sync.WaitGroup         // goroutines that delete rolled-back directories

	// These two fields let the broker's requests skip the lock while nothing is seeded.
	numUnopened atomic.Int64 // len(unopened)
	anyFresh    atomic.Bool  // set if any daemon has seeded a partition since the broker started

	mu       sync.Mutex               // guards the fields below; held across disk I/O
	notes    int                      // descriptor of unopenedDir; -1 until that exists
	lockFile handle.Handle            // handle of brokerLock
	startups int64                    // counts the broker startups that the seeder has seen
	unopened map[handle.Handle]string // names of the directories that have a note
	// fresh contains the directories that were seeded since the broker started. Of those that a
	// previous daemon seeded, it contains only the ones that were still unopened at the takeover.
	fresh map[handle.Handle]bool
	// namesCached is set if the kernel may have cached the name of a directory in unopened.
	namesCached bool
}

func newSeeder(root, stateDir int, catalog seedCatalog, step func(string, func() error) error, log *slog.Logger) *seeder {
	return &seeder{
		root: root, stateDir: stateDir, catalog: catalog, step: step, log: log,
		syncs: groupSync{fd: stateDir}, copySlots: make(chan struct{}, maxCopies), rolledBack: make(chan struct{}, 1),
		notes: -1, unopened: map[handle.Handle]string{}, fresh: map[handle.Handle]bool{},
	}
}

// close waits for the background deletions.
func (s *seeder) close() {
	s.deleting.Wait()
	if s.notes >= 0 {
		_ = unix.Close(s.notes)
	}
}

// openStaging opens stagingDir, and creates it if necessary.
func (s *seeder) openStaging() (int, error) { return durable.Mkdir(s.stateDir, stagingDir, 0o700) }

// publish writes the notes for a directory, and moves the directory from staging into the root. It
// fails if a broker startup comes between the two. The notes are written without the lock, for
// which the broker's requests wait.
func (s *seeder) publish(staging int, dir handle.Handle, name string) error {
	startups, err := s.beginPublishing()
	if err != nil {
		return err
	}
	if err := s.noteFresh(name); err != nil {
		return err
	}
	if err := s.step("plant:note", func() error { return durable.WriteFile(s.notes, name, []byte(dir.String()), 0o600) }); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unopened[dir] = name
	s.fresh[dir] = true
	s.anyFresh.Store(true)
	s.numUnopened.Store(int64(len(s.unopened)))
	if s.startups != startups {
		return errors.New("the broker has restarted meanwhile; run the command again when it has started")
	}
	return s.step("plant:rename", func() error { return sys.Rename(staging, name, s.root, name, unix.RENAME_NOREPLACE) })
}

// beginPublishing makes the seeder watch for broker startups, and returns their number so far.
func (s *seeder) beginPublishing() (startups int64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.notes < 0 {
		fd, err := durable.Mkdir(s.stateDir, unopenedDir, 0o700)
		if err != nil {
			return 0, err
		}
		s.notes = fd
	}
	lockFile, err := handle.At(s.root, brokerLock)
	if err != nil {
		return 0, err
	}
	s.lockFile = lockFile
	s.anyFresh.Store(true)
	return s.startups, nil
}

// forget durably removes the note of a directory, if it has one. The directory is then never rolled
// back.
func (s *seeder) forget(dir handle.Handle) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	name, ok := s.unopened[dir]
	if !ok {
		return nil
	}
	if err := s.step("plant:taken", func() error { return s.removeNote(name) }); err != nil {
		return err
	}
	delete(s.unopened, dir)
	s.numUnopened.Store(int64(len(s.unopened)))
	return nil
}

func (s *seeder) removeNote(name string) error { return ignoreENOENT(durable.Unlink(s.notes, name)) }

// isUnopened implements [Volume.Unopened].
func (s *seeder) isUnopened(dir handle.Handle) bool {
	if s.numUnopened.Load() == 0 {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	_, ok := s.unopened[dir]
	s.namesCached = s.namesCached || ok
	return ok
}

// isFresh reports whether a file is in a directory that was seeded since the broker started. A
// broker that opens existing segments in such a directory is not necessarily starting.
func (s *seeder) isFresh(f *File) bool {
	if !s.anyFresh.Load() {
		return false
	}
	f.mu.RLock()
	defer f.mu.RUnlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(f.links, func(l link) bool { return s.fresh[l.dir] })
}

// beforeCreate is called before a file is created. A broker that creates its lock file is starting.
func (s *seeder) beforeCreate(d Dir, name string) {
	if name == brokerLock && s.anyFresh.Load() && s.catalog.isRoot(d) {
		s.prepareStartup()
	}
}

// beforeOpen is called before a file is opened for writing. It costs one atomic load while nothing
// is seeded.
func (s *seeder) beforeOpen(f *File) error {
	if !s.anyFresh.Load() {
		return nil
	}
	s.mu.Lock()
	starting := f.handle == s.lockFile
	s.mu.Unlock()
	if starting {
		s.prepareStartup()
		return nil
	}
	f.mu.RLock()
	links := slices.Clone(f.links)
	f.mu.RUnlock()
	for _, l := range links {
		if err := s.forget(l.dir); err != nil {
			return err
		}
	}
	return nil
}

// namesChanged reports that the seeder has changed names without the kernel's knowledge.
func (s *seeder) namesChanged() {
	if notify := s.onNames.Load(); notify != nil && *notify != nil {
		(*notify)()
	}
}

// withNames calls do with a directory in .tierfs and its names, unless the directory is missing or
// empty.
func (s *seeder) withNames(name string, do func(dir int, names []string) error) error {
	d, err := openSubdir(s.stateDir, name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(d.FD)
	names, err := sys.Names(d.FD)
	if err != nil || len(names) == 0 {
		return err
	}
	return do(d.FD, names)
}

func openSubdir(parent int, name string) (Dir, error) {
	fd, err := sys.Open(parent, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return Dir{}, err
	}
	h, err := handle.At(fd, "")
	if err != nil {
		return Dir{}, errors.Join(err, unix.Close(fd))
	}
	return Dir{fd, h}, nil
}
