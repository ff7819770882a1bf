package seed

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/marker"
)

// prepareStartup brings the seeded partitions into the state that a starting broker must find.
func (t *Tracker) prepareStartup() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.startups++
	t.rollBackAll()
	if err := t.addRecoveryPoints(); err != nil {
		t.log.Warn("cannot add the recovery points of seeded partitions; the broker may read these partitions from the store during startup", "err", err)
	}
	clear(t.fresh)
	t.anyFresh.Store(len(t.unopened) > 0) // after a failed rollback, an open must still remove the note
	t.namesChanged()
}

// rollBackAll removes all seeded directories that no broker has opened. They are hidden when it
// returns, and deleted in the background. The caller holds t.mu.
func (t *Tracker) rollBackAll() {
	for dir, name := range t.unopened {
		if err := t.rollBack(name, "the broker is starting and had not opened it"); err != nil {
			t.logRollbackFailure(name, err)
			continue // the note must be removed if the broker opens the directory
		}
		delete(t.unopened, dir)
	}
	t.numUnopened.Store(int64(len(t.unopened)))
}

// discard implements [Attached.Discard].
func (t *Tracker) discard(name string) (opened bool, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	dir, err := linux.HandleAt(t.disk.Root, name)
	if err != nil {
		return false, disk.IgnoreENOENT(err)
	}
	if _, unopened := t.unopened[dir]; !unopened {
		return true, nil
	}
	defer t.namesChanged()
	if err := t.rollBack(name, "its attach plan was discarded"); err != nil {
		return false, err
	}
	delete(t.unopened, dir)
	delete(t.fresh, dir)
	t.numUnopened.Store(int64(len(t.unopened)))
	return false, nil
}

func (t *Tracker) rollBack(name, why string) error {
	defer func() {
		select {
		case t.rolledBack <- struct{}{}:
		default:
		}
	}()
	if _, ok := t.notedDir(name); !ok {
		return t.removeNote(name)
	}
	if t.namesCached { // lookups wait for t.mu, so the names expire; the kernel rounds the timeout up
		time.Sleep(2 * backing.UnopenedTimeout)
		t.namesCached = false
	}
	hidden, err := t.hide(name)
	if err != nil {
		return err
	}
	t.log.Info("removed a seeded partition: "+why, "partition", name)
	t.namespace.RenamePartitions(name, backing.StateDir+"/"+StagingDir+"/"+hidden)
	t.deleting.Go(func() { t.deleteHidden(hidden) })
	return nil
}

// notedDir returns the directory with this name, if the note of that name certainly refers to it. A
// note can outlive its directory, and the broker can then create its own under the same name.
func (t *Tracker) notedDir(name string) (linux.Handle, bool) {
	const maxNote = 1 << 10 // bytes
	dir, err := linux.HandleAt(t.disk.Root, name)
	if err != nil {
		return linux.Handle{}, false
	}
	note, err := durable.ReadFile(t.notes, name, maxNote)
	if err != nil || string(note) != dir.String() {
		t.log.Warn("not removing a directory, because it may not be the partition that was seeded under this name", "partition", name, "err", err)
		return linux.Handle{}, false
	}
	return dir, true
}

// hide moves a seeded directory back to staging under a new name, and removes its note. The caller
// holds t.mu, or is Load.
func (t *Tracker) hide(name string) (hidden string, err error) {
	staging, err := t.openStaging()
	if err != nil {
		return "", err
	}
	defer unix.Close(staging)
	hidden = fmt.Sprintf("%s.%08x", name, rand.Uint32())
	err = t.disk.Step("plant:uproot", func() error {
		return linux.Rename(t.disk.Root, name, staging, hidden, unix.RENAME_NOREPLACE)
	})
	if err != nil {
		return "", err
	}
	return hidden, errors.Join(durable.SyncDir(staging), durable.SyncDir(t.disk.Root), t.removeNote(name))
}

func (t *Tracker) logRollbackFailure(name string, err error) {
	t.log.Error("cannot remove a seeded partition that no broker has opened; the broker will set it aside as a stray", "partition", name, "err", err)
}

func (t *Tracker) deleteHidden(hidden string) {
	staging, err := linux.Open(t.disk.State, StagingDir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err == nil {
		defer unix.Close(staging)
		err = t.Remove(staging, hidden)
	}
	if err != nil {
		t.log.Warn("cannot delete the files of a removed seeded partition; they are deleted at the next mount", "directory", hidden, "err", err)
	}
}

// Remove deletes a directory from staging and from the segment table. The references of its
// segments are released after the grace period.
func (t *Tracker) Remove(staging int, name string) error {
	d, err := disk.OpenSubdir(staging, name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(d.FD)
	all, err := t.namespace.Names(d)
	if err != nil {
		return err
	}
	for _, file := range all {
		if err := t.namespace.Unlink(d, file); err != nil {
			return err
		}
	}
	h, err := linux.HandleAt(staging, "")
	if err != nil {
		return err
	}
	return t.namespace.Rmdir(disk.Dir{FD: staging, Handle: h}, name)
}

// Load reads the notes when the volume is opened, and rolls back their directories. After a
// takeover the directories stay, because the broker is still running and may yet open them.
func (t *Tracker) Load(takeover bool) error {
	notes, err := linux.Open(t.disk.State, UnopenedDir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	t.notes = notes
	if err := durable.RemoveTemp(notes); err != nil {
		return err
	}
	names, err := linux.Names(notes)
	if err != nil {
		return err
	}
	for _, name := range names {
		if err := t.loadNote(name, takeover); err != nil {
			return err
		}
	}
	t.lockFile, _ = linux.HandleAt(t.disk.Root, BrokerLock) // if the file is missing, the next broker creates it
	t.numUnopened.Store(int64(len(t.unopened)))
	t.anyFresh.Store(len(t.fresh) > 0)
	return t.withNames(FreshDir, func(int, []string) error {
		t.anyFresh.Store(true)
		return nil
	})
}

// loadNote handles one note for Load. Every note that it leaves on disk is in t.unopened.
func (t *Tracker) loadNote(name string, takeover bool) error {
	dir, ok := t.notedDir(name)
	if !ok {
		return t.removeNote(name)
	}
	if !takeover {
		_, err := t.hide(name)
		if err == nil {
			return nil
		}
		t.logRollbackFailure(name, err)
	}
	t.unopened[dir] = name
	t.fresh[dir] = true
	return nil
}

// CleanStaging deletes the directories that a crash has left in staging. It moves their markers
// into the directory of tombstones, which the caller loads afterwards.
func (t *Tracker) CleanStaging() error {
	return t.withNames(StagingDir, func(staging int, names []string) error {
		for _, name := range names {
			if err := t.tombstoneStaged(staging, name); err != nil {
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
func (t *Tracker) tombstoneStaged(staging int, name string) error {
	d, err := disk.OpenSubdir(staging, name)
	if errors.Is(err, unix.ENOTDIR) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(d.FD)
	files, err := linux.Names(d.FD)
	if err != nil {
		return err
	}
	return t.disk.Step("boot:planting", func() error {
		for _, file := range files {
			if !strings.HasSuffix(file, backing.RemoteSuffix) {
				continue
			}
			rec, err := marker.Read(d.FD, file)
			if err != nil { // the marker is incomplete, and its intent still exists
				continue
			}
			if err := linux.Rename(d.FD, file, t.disk.Tombstones, backing.UploadFile(rec), 0); err != nil {
				return err
			}
		}
		return durable.SyncDir(t.disk.Tombstones)
	})
}
