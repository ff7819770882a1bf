package source

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/sys"
)

// A restore makes a source below .tierfs/restore, which is one of its own: partitions, the broker's files, and a .tierfs. When all is
// there, the directory is renamed to .tierfs/restored, and then what it has moves to where it belongs, the identity last. Until then
// .tierfs/volume is a file that every version refuses to mount.
const (
	restoreDir  = "restore"
	restoredDir = "restored"
	// replacedDir, below restoredDir/.tierfs, has the directories of an older state until all are replaced.
	replacedDir = "replaced"

	unfinishedID = "the restore is not finished"
)

// ErrUnfinished: a restore into this directory was interrupted.
var ErrUnfinished = errors.New("a restore into this directory is not finished: run `tierfs restore` again, and do not start a broker here until it completes")

// Steps is told the name of each durable step of a restore before it, and the name with ":done" after it. Tests end a restore there. It may be nil.
type Steps func(name string)

// Do takes a step.
func (s Steps) Do(name string, do func() error) error {
	if s == nil {
		return do()
	}
	s(name)
	if err := do(); err != nil {
		return err
	}
	s(name + ":done")
	return nil
}

// Restoring says how far a restore into a source has come. root is a descriptor of its directory.
func Restoring(root int) (begun, complete bool, err error) {
	var id Identity
	state, err := openDir(root, StateDir)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) {
		return false, false, nil
	}
	if err != nil {
		return false, false, err
	}
	defer unix.Close(state)
	if ReadJSON(state, VolumeFile, &id) != nil || id.ID != unfinishedID { // what is wrong with it the mount says
		return false, false, nil
	}
	var st unix.Stat_t
	err = sys.Stat(state, restoredDir, &st)
	if errors.Is(err, fs.ErrNotExist) {
		return true, false, nil
	}
	return true, err == nil, err
}

// BeginRestore opens the source in which a restore into root is prepared, made if it is not there. The caller closes it. No restore there is complete.
func BeginRestore(root int, step Steps) (staging int, err error) {
	state, err := durable.Mkdir(root, StateDir, 0o700)
	if err != nil {
		return -1, err
	}
	defer unix.Close(state)
	// A restore that was killed before its last step has left this. It would make the new one count as complete.
	if err := step.Do("begin:tidy", func() error { return removeAll(state, restoredDir) }); err != nil {
		return -1, err
	}
	if err := step.Do("begin:refuse", func() error { return WriteJSON(state, VolumeFile, Identity{ID: unfinishedID}) }); err != nil {
		return -1, err
	}
	err = step.Do("begin:staging", func() (err error) {
		staging, err = durable.Mkdir(state, restoreDir, 0o700)
		return err
	})
	return staging, err
}

// FinishRestore moves what a restore has prepared to where it belongs. Everything below the staging directory is durable. After an error
// or a crash it can be called again.
func FinishRestore(root int, step Steps) error {
	state, err := openDir(root, StateDir)
	if err != nil {
		return err
	}
	defer unix.Close(state)
	if _, complete, err := Restoring(root); err != nil {
		return err
	} else if !complete {
		if err := step.Do("finish:complete", func() error { return durable.Rename(state, restoreDir, state, restoredDir) }); err != nil {
			return err
		}
	}
	from, err := openDir(state, restoredDir)
	if err != nil {
		return err
	}
	defer unix.Close(from)
	if err := moveVisible(from, root, step); err != nil {
		return err
	}
	if err := moveState(from, state, step); err != nil {
		return err
	}
	return step.Do("finish:tidy", func() error { return removeAll(state, restoredDir) })
}

// moveVisible moves what a broker sees to the root. A directory that is there is of an older state, and goes aside before.
func moveVisible(from, root int, step Steps) error {
	state, err := openDir(from, StateDir)
	if err != nil {
		return err
	}
	defer unix.Close(state)
	replaced, err := durable.Mkdir(state, replacedDir, 0o700)
	if err != nil {
		return err
	}
	defer unix.Close(replaced)
	return moveInto(from, root, replaced, "", step)
}

// moveInto is moveVisible for one directory, whose path is at. It merges the directories that only
// lead to partitions, as Iggy's streams and topics do.
func moveInto(from, to, replaced int, at string, step Steps) error {
	names, err := sys.Names(from)
	if err != nil {
		return err
	}
	slices.Sort(names)
	for _, name := range names {
		if name == StateDir || durable.IsTemp(name) {
			continue
		}
		whole := path.Join(at, name)
		var st unix.Stat_t
		if err := sys.Stat(to, name, &st); err == nil && st.Mode&unix.S_IFMT == unix.S_IFDIR {
			if merged, err := mergeInto(from, to, replaced, whole, step); err != nil {
				return err
			} else if merged {
				continue
			}
			if err := step.Do("finish:aside "+whole, func() error { return durable.Rename(to, name, replaced, flattenPath(whole)) }); err != nil {
				return err
			}
		}
		if err := step.Do("finish:move "+whole, func() error { return sys.Rename(from, name, to, name, 0) }); err != nil {
			return err
		}
	}
	return step.Do(strings.TrimSpace("finish:sync "+at), func() error { return errors.Join(durable.SyncDir(to), durable.SyncDir(from)) })
}

// mergeInto moves the content of a prepared directory that has only directories into the existing
// one of that name. It reports whether the prepared directory is of that kind.
func mergeInto(from, to, replaced int, at string, step Steps) (bool, error) {
	prepared, err := openDir(from, path.Base(at))
	if errors.Is(err, unix.ENOTDIR) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer unix.Close(prepared)
	entries, err := sys.Entries(prepared)
	if err != nil || slices.ContainsFunc(entries, func(e os.DirEntry) bool { return !e.IsDir() }) {
		return false, err
	}
	existing, err := openDir(to, path.Base(at))
	if err != nil {
		return false, err
	}
	defer unix.Close(existing)
	return true, moveInto(prepared, existing, replaced, at, step)
}

// flattenPath turns a path into one name.
func flattenPath(at string) string { return strings.ReplaceAll(at, "/", "_") }

// Discard takes a directory of an older state out of the root in one step. The end of the restore
// removes it. staging is what [BeginRestore] has returned, and has a .tierfs.
func Discard(root, staging int, at string) error {
	parent, err := openDir(root, path.Dir(at))
	if err != nil {
		return err
	}
	defer unix.Close(parent)
	state, err := openDir(staging, StateDir)
	if err != nil {
		return err
	}
	defer unix.Close(state)
	replaced, err := durable.Mkdir(state, replacedDir, 0o700)
	if err != nil {
		return err
	}
	defer unix.Close(replaced)
	return durable.Rename(parent, path.Base(at), replaced, flattenPath(at))
}

// moveState moves the registry, what is to be given back to the store, what is known of the claim, and last the identity, with which the source is whole. Its
// inode is the one that has claimed the volume.
func moveState(from, to int, step Steps) error {
	state, err := openDir(from, StateDir)
	if err != nil {
		return err
	}
	defer unix.Close(state)
	for _, dir := range []string{PartitionsDir, IntentsDir, TombstonesDir} {
		if err := step.Do("finish:state "+dir, func() error { return moveFiles(state, to, dir) }); err != nil {
			return err
		}
	}
	for _, name := range []string{EpochFile, RootFile, HousekeepingFile, StoppedFile} {
		if err := step.Do("finish:state "+name, func() error { return durable.Rename(state, name, to, name) }); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err := step.Do("finish:drop", func() error { return removeRemaining(state) }); err != nil {
		return err
	}
	return step.Do("finish:identity", func() error { return durable.Rename(state, VolumeFile, to, VolumeFile) })
}

// removeRemaining removes from the prepared .tierfs what a mount makes anew, and the directories that were replaced.
func removeRemaining(state int) error {
	names, err := sys.Names(state)
	if err != nil {
		return err
	}
	for _, name := range names {
		if name != VolumeFile && name != journalFile {
			if err := removeAll(state, name); err != nil {
				return err
			}
		}
	}
	return nil
}

// moveFiles moves all files of a directory to the one of that name below another state. One that is not there has none.
func moveFiles(from, to int, dir string) error {
	old, err := openDir(from, dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(old)
	into, err := durable.Mkdir(to, dir, 0o700)
	if err != nil {
		return err
	}
	defer unix.Close(into)
	names, err := sys.Names(old)
	if err != nil {
		return err
	}
	for _, name := range names {
		if err := sys.Rename(old, name, into, name, 0); err != nil {
			return err
		}
	}
	return durable.SyncDir(into)
}
