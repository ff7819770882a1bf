package tier

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/marker"
)

// prepareStart leaves what was planted as a broker that starts has to find it.
func (v *Volume) prepareStart() {
	p := &v.planted
	p.mu.Lock()
	defer p.mu.Unlock()
	v.takeBack()
	if err := v.addRecoveryPoints(); err != nil {
		v.log.Warn("cannot add the recovery points of seeded partitions; the broker may read these partitions from the store during startup", "err", err)
	}
	clear(p.fresh)
	p.anyFresh.Store(len(p.names) > 0) // of what could not be taken back, an open must still remove the note
	v.namesChanged()
}

// takeBack removes all planted directories that no broker has opened. They are out of sight when it returns, and go in the background. The caller holds
// planted.mu.
func (v *Volume) takeBack() {
	p := &v.planted
	for dir, name := range p.names {
		if err := v.takeBackOne(name); err != nil {
			v.notTakenBack(name, err)
			continue // its note has to go if the broker opens it
		}
		delete(p.names, dir)
	}
	p.unopened.Store(int64(len(p.names)))
}

func (v *Volume) takeBackOne(name string) error {
	if _, ok := v.notedDir(name); !ok {
		return v.dropNote(name)
	}
	hidden, err := v.uproot(name)
	if err != nil {
		return err
	}
	v.log.Info("removed a seeded partition: the broker is starting and had not opened it", "partition", name)
	v.moved(name, source.StateDir+"/"+plantingDir+"/"+hidden)
	v.planted.work.Go(func() { v.discardHidden(hidden) })
	return nil
}

// notedDir returns the directory of a name if it is certain that the note of that name is about it. A note can outlive its directory, and the broker
// can then make its own under the name.
func (v *Volume) notedDir(name string) (handle.Handle, bool) {
	const maxNote = 1 << 10 // bytes
	dir, err := handle.At(v.root, name)
	if err != nil {
		return handle.Handle{}, false
	}
	note, err := durable.ReadFile(v.planted.notes, name, maxNote)
	if err != nil || string(note) != dir.String() {
		v.log.Warn("not removing a directory, because it may not be the partition that was seeded under this name", "partition", name, "err", err)
		return handle.Handle{}, false
	}
	return dir, true
}

func (v *Volume) dropNote(name string) error { return unlinked(durable.Unlink(v.planted.notes, name)) }

// uproot moves a planted directory out of sight, and removes its note. The caller holds planted.mu, or is alone.
func (v *Volume) uproot(name string) (hidden string, err error) {
	parent, err := durable.Mkdir(v.dirs.base, plantingDir, 0o700)
	if err != nil {
		return "", err
	}
	defer unix.Close(parent)
	hidden = fmt.Sprintf("%s.%08x", name, rand.Uint32())
	err = v.step("plant:uproot", func() error { return sys.Rename(v.root, name, parent, hidden, unix.RENAME_NOREPLACE) })
	if err != nil {
		return "", err
	}
	return hidden, errors.Join(durable.SyncDir(parent), durable.SyncDir(v.root), v.dropNote(name))
}

func (v *Volume) notTakenBack(name string, err error) {
	v.log.Error("cannot remove a seeded partition that no broker has opened; the broker will set it aside as a stray", "partition", name, "err", err)
}

func (v *Volume) discardHidden(hidden string) {
	parent, err := sys.Open(v.dirs.base, plantingDir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err == nil {
		defer unix.Close(parent)
		err = v.removePlanted(parent, hidden)
	}
	if err != nil {
		v.log.Warn("cannot delete the files of a removed seeded partition; they are deleted at the next mount", "directory", hidden, "err", err)
	}
}

// removePlanted removes a directory that no broker has opened, from the catalog, too. Its objects are given back after the grace.
func (v *Volume) removePlanted(parent int, name string) error {
	d, err := openBelow(parent, name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(d.FD)
	all, err := v.List(d)
	if err != nil {
		return err
	}
	for _, e := range all {
		if err := v.Unlink(d, e.Name); err != nil {
			return err
		}
	}
	h, err := handle.At(parent, "")
	if err != nil {
		return err
	}
	return v.Rmdir(Dir{parent, h}, name)
}

// loadPlanted takes back, at a start, what no broker has opened. A broker that has lived through a takeover may still open it.
func (v *Volume) loadPlanted() error {
	v.planted.names, v.planted.fresh = map[handle.Handle]string{}, map[handle.Handle]bool{}
	notes, err := sys.Open(v.dirs.base, plantedDir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	v.planted.notes = notes
	if err := durable.SweepTemp(notes); err != nil {
		return err
	}
	names, err := sys.Names(notes)
	if err != nil {
		return err
	}
	for _, name := range names {
		if err := v.loadNote(name); err != nil {
			return err
		}
	}
	v.planted.lock, _ = handle.At(v.root, brokerLock) // if it is missing, the next broker makes it
	v.planted.unopened.Store(int64(len(v.planted.names)))
	v.planted.anyFresh.Store(len(v.planted.fresh) > 0)
	return v.withNames(freshDir, func(int, []string) error {
		v.planted.anyFresh.Store(true)
		return nil
	})
}

// loadNote takes a noted directory back, unless this is a takeover. It leaves no note on the disk that plantings.names does not have.
func (v *Volume) loadNote(name string) error {
	dir, ok := v.notedDir(name)
	if !ok {
		return v.dropNote(name)
	}
	if !v.opt.Takeover {
		_, err := v.uproot(name)
		if err == nil {
			return nil
		}
		v.notTakenBack(name, err)
	}
	v.planted.names[dir], v.planted.fresh[dir] = name, true
	return nil
}

// sweepPlantings removes what a crash has left of directories that were being made, or taken back. Their markers become tombstones, on the disk only: a start reads these
// later.
func (v *Volume) sweepPlantings() error {
	return v.withNames(plantingDir, func(parent int, names []string) error {
		for _, name := range names {
			if err := v.buryPlanting(parent, name); err != nil {
				return err
			}
			if err := os.RemoveAll(fmt.Sprintf("/proc/self/fd/%d/%s", parent, name)); err != nil {
				return err
			}
		}
		return nil
	})
}

func (v *Volume) buryPlanting(parent int, name string) error {
	d, err := openBelow(parent, name)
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
	return v.step("boot:planting", func() error {
		for _, file := range files {
			if !strings.HasSuffix(file, source.RemoteSuffix) {
				continue
			}
			rec, err := marker.Read(d.FD, file)
			if err != nil { // it was not whole yet: its intent is there
				continue
			}
			if err := sys.Rename(d.FD, file, v.dirs.tombstones, source.UploadFile(rec), 0); err != nil {
				return err
			}
		}
		return durable.SyncDir(v.dirs.tombstones)
	})
}

// close waits for what goes in the background.
func (p *plantings) close() {
	p.work.Wait()
	if p.notes >= 0 {
		_ = unix.Close(p.notes)
	}
}
