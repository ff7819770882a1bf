package segments

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/marker"
)

// prepareStartup brings the seeded partitions into the state that a starting broker must find.
func (s *seeder) prepareStartup() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.startups++
	s.rollBackAll()
	if err := s.addRecoveryPoints(); err != nil {
		s.log.Warn("cannot add the recovery points of seeded partitions; the broker may read these partitions from the store during startup", "err", err)
	}
	clear(s.fresh)
	s.anyFresh.Store(len(s.unopened) > 0) // after a failed rollback, an open must still remove the note
	s.namesChanged()
}

// rollBackAll removes all seeded directories that no broker has opened. They are hidden when it
// returns, and deleted in the background. The caller holds s.mu.
func (s *seeder) rollBackAll() {
	for dir, name := range s.unopened {
		if err := s.rollBack(name, "the broker is starting and had not opened it"); err != nil {
			s.logRollbackFailure(name, err)
			continue // the note must be removed if the broker opens the directory
		}
		delete(s.unopened, dir)
	}
	s.numUnopened.Store(int64(len(s.unopened)))
}

// discard implements [Attached.Discard].
func (s *seeder) discard(name string) (opened bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	dir, err := handle.At(s.root, name)
	if err != nil {
		return false, ignoreENOENT(err)
	}
	if _, unopened := s.unopened[dir]; !unopened {
		return true, nil
	}
	defer s.namesChanged()
	if err := s.rollBack(name, "its attach plan was discarded"); err != nil {
		return false, err
	}
	delete(s.unopened, dir)
	delete(s.fresh, dir)
	s.numUnopened.Store(int64(len(s.unopened)))
	return false, nil
}

func (s *seeder) rollBack(name, why string) error {
	defer func() {
		select {
		case s.rolledBack <- struct{}{}:
		default:
		}
	}()
	if _, ok := s.notedDir(name); !ok {
		return s.removeNote(name)
	}
	if s.namesCached { // lookups wait for s.mu, so the names expire; the kernel rounds the timeout up
		time.Sleep(2 * backing.UnopenedTimeout)
		s.namesCached = false
	}
	hidden, err := s.hide(name)
	if err != nil {
		return err
	}
	s.log.Info("removed a seeded partition: "+why, "partition", name)
	s.catalog.renamePartitions(name, backing.StateDir+"/"+stagingDir+"/"+hidden)
	s.deleting.Go(func() { s.deleteHidden(hidden) })
	return nil
}

// notedDir returns the directory with this name, if the note of that name certainly refers to it. A
// note can outlive its directory, and the broker can then create its own under the same name.
func (s *seeder) notedDir(name string) (handle.Handle, bool) {
	const maxNote = 1 << 10 // bytes
	dir, err := handle.At(s.root, name)
	if err != nil {
		return handle.Handle{}, false
	}
	note, err := durable.ReadFile(s.notes, name, maxNote)
	if err != nil || string(note) != dir.String() {
		s.log.Warn("not removing a directory, because it may not be the partition that was seeded under this name", "partition", name, "err", err)
		return handle.Handle{}, false
	}
	return dir, true
}

// hide moves a seeded directory back to staging under a new name, and removes its note. The caller
// holds s.mu, or is load.
func (s *seeder) hide(name string) (hidden string, err error) {
	staging, err := s.openStaging()
	if err != nil {
		return "", err
	}
	defer unix.Close(staging)
	hidden = fmt.Sprintf("%s.%08x", name, rand.Uint32())
	err = s.step("plant:uproot", func() error { return sys.Rename(s.root, name, staging, hidden, unix.RENAME_NOREPLACE) })
	if err != nil {
		return "", err
	}
	return hidden, errors.Join(durable.SyncDir(staging), durable.SyncDir(s.root), s.removeNote(name))
}

func (s *seeder) logRollbackFailure(name string, err error) {
	s.log.Error("cannot remove a seeded partition that no broker has opened; the broker will set it aside as a stray", "partition", name, "err", err)
}

func (s *seeder) deleteHidden(hidden string) {
	staging, err := sys.Open(s.stateDir, stagingDir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err == nil {
		defer unix.Close(staging)
		err = s.remove(staging, hidden)
	}
	if err != nil {
		s.log.Warn("cannot delete the files of a removed seeded partition; they are deleted at the next mount", "directory", hidden, "err", err)
	}
}

// remove deletes a directory from staging and from the catalog. The references of its segments are
// released after the grace period.
func (s *seeder) remove(staging int, name string) error {
	d, err := openSubdir(staging, name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(d.FD)
	all, err := s.catalog.List(d)
	if err != nil {
		return err
	}
	for _, e := range all {
		if err := s.catalog.Unlink(d, e.Name); err != nil {
			return err
		}
	}
	h, err := handle.At(staging, "")
	if err != nil {
		return err
	}
	return s.catalog.Rmdir(Dir{staging, h}, name)
}

// load reads the notes when the volume is opened, and rolls back their directories. After a
// takeover the directories stay, because the broker is still running and may yet open them.
func (s *seeder) load(takeover bool) error {
	notes, err := sys.Open(s.stateDir, unopenedDir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	s.notes = notes
	if err := durable.SweepTemp(notes); err != nil {
		return err
	}
	names, err := sys.Names(notes)
	if err != nil {
		return err
	}
	for _, name := range names {
		if err := s.loadNote(name, takeover); err != nil {
			return err
		}
	}
	s.lockFile, _ = handle.At(s.root, brokerLock) // if the file is missing, the next broker creates it
	s.numUnopened.Store(int64(len(s.unopened)))
	s.anyFresh.Store(len(s.fresh) > 0)
	return s.withNames(freshDir, func(int, []string) error {
		s.anyFresh.Store(true)
		return nil
	})
}

// loadNote handles one note for load. Every note that it leaves on disk is in s.unopened.
func (s *seeder) loadNote(name string, takeover bool) error {
	dir, ok := s.notedDir(name)
	if !ok {
		return s.removeNote(name)
	}
	if !takeover {
		_, err := s.hide(name)
		if err == nil {
			return nil
		}
		s.logRollbackFailure(name, err)
	}
	s.unopened[dir] = name
	s.fresh[dir] = true
	return nil
}

// cleanStaging deletes the directories that a crash has left in staging. It moves their markers
// into the directory of tombstones, which the caller loads afterwards.
func (s *seeder) cleanStaging(tombstones int) error {
	return s.withNames(stagingDir, func(staging int, names []string) error {
		for _, name := range names {
			if err := s.tombstoneStaged(staging, name, tombstones); err != nil {
				return err
			}
			if err := os.RemoveAll(fmt.Sprintf("/proc/self/fd/%d/%s", staging, name)); err != nil {
				return err
			}
		}
		return nil
	})
}

// tombstoneStaged turns the markers of one directory in staging into tombstones.
func (s *seeder) tombstoneStaged(staging int, name string, tombstones int) error {
	d, err := openSubdir(staging, name)
	if errors.Is(err, unix.ENOTDIR) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(d.FD)
	files, err := sys.Names(d.FD)
	if err != nil {
		return err
	}
	return s.step("boot:planting", func() error {
		for _, file := range files {
			if !strings.HasSuffix(file, backing.RemoteSuffix) {
				continue
			}
			rec, err := marker.Read(d.FD, file)
			if err != nil { // the marker is incomplete, and its intent still exists
				continue
			}
			if err := sys.Rename(d.FD, file, tombstones, backing.UploadFile(rec), 0); err != nil {
				return err
			}
		}
		return durable.SyncDir(tombstones)
	})
}
