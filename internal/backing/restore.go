package backing

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
)

// A restore builds a complete backing directory, with partitions, the broker's files and a .tierfs,
// in the staging directory .tierfs/restore. When that is complete, the restore renames it to
// .tierfs/restored, and then moves its content into place, with the identity last. Until then,
// .tierfs/volume is a placeholder that makes every version of tierfs refuse to mount the directory.
const (
	restoreDir  = "restore"
	restoredDir = "restored"
	// replacedDir, in restoredDir/.tierfs, receives the outdated directories until all of them are
	// replaced.
	replacedDir = "replaced"

	unfinishedID = "the restore is not finished"
)

// ErrUnfinished reports that a restore into the directory was interrupted.
var ErrUnfinished = errors.New("a restore into this directory is not finished: run `tierfs restore` again, and do not start a broker here until it completes")

// Steps is a hook with which tests interrupt a mount or a restore. It is called with the name of
// each durable step before the step, and with name+":done" after it. It may be nil.
type Steps func(name string)

// Do runs do as the named step.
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

// Origin describes the directory as it was when a restore began. A run that resumes cannot derive
// that from the directory, because a broker may have changed it. Origin is part of the placeholder.
type Origin struct {
	Empty   bool `json:"empty,omitempty"`   // the directory had no partition
	Older   bool `json:"older,omitempty"`   // the directory had an older state, which the restore updates
	Guarded bool `json:"guarded,omitempty"` // the restore has created the [WipeGuard]
}

// placeholder is the content of .tierfs/volume during a restore.
type placeholder struct {
	ID string `json:"id"`
	Origin
}

// ReadOrigin returns the origin of the restore that [Restoring] reports as begun. It is zero if
// tierfs 0.3.0 or an earlier version began the restore.
func ReadOrigin(root int) (Origin, error) {
	var p placeholder
	err := readIfExists(root, StateDir, VolumeFile, &p)
	return p.Origin, err
}

// Restoring reports whether a restore into root is in progress, and whether its staging directory
// is complete.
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
	// the mount reports an unreadable identity
	if ReadJSON(state, VolumeFile, &id) != nil || id.ID != unfinishedID {
		return false, false, nil
	}
	var st unix.Stat_t
	err = linux.Stat(state, restoredDir, &st)
	if errors.Is(err, fs.ErrNotExist) {
		return true, false, nil
	}
	return true, err == nil, err
}

// BeginRestore opens the staging directory for a restore into root, and creates it if necessary.
// The caller must close the descriptor. [Restoring] must not report a complete restore.
func BeginRestore(root int, origin Origin, step Steps) (staging int, err error) {
	state, err := durable.Mkdir(root, StateDir, 0o700)
	if err != nil {
		return -1, err
	}
	defer unix.Close(state)
	// A restore that was killed before its last step leaves restoredDir behind, which would make
	// the new restore count as complete.
	if err := step.Do("begin:tidy", func() error { return removeAll(state, restoredDir) }); err != nil {
		return -1, err
	}
	writePlaceholder := func() error { return WriteJSON(state, VolumeFile, placeholder{unfinishedID, origin}) }
	if err := step.Do("begin:refuse", writePlaceholder); err != nil {
		return -1, err
	}
	err = step.Do("begin:staging", func() (err error) {
		staging, err = durable.Mkdir(state, restoreDir, 0o700)
		return err
	})
	return staging, err
}

// FinishRestore moves the content of the staging directory into place. That content must already be
// durable. FinishRestore can be called again after an error or a crash.
func FinishRestore(root int, step Steps) error {
	state, err := openDir(root, StateDir)
	if err != nil {
		return err
	}
	defer unix.Close(state)
	if _, complete, err := Restoring(root); err != nil {
		return err
	} else if !complete {
		markComplete := func() error { return durable.Rename(state, restoreDir, state, restoredDir) }
		if err := step.Do("finish:complete", markComplete); err != nil {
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

// moveVisible moves the files that the broker sees into root. An existing directory of the same
// name is outdated, and is first moved to replacedDir.
func moveVisible(from, root int, step Steps) error {
	replaced, err := openReplaced(from)
	if err != nil {
		return err
	}
	defer unix.Close(replaced)
	return moveInto(from, root, replaced, "", step)
}

// openReplaced opens replacedDir in the .tierfs of a staged volume, and creates it if necessary.
func openReplaced(staged int) (int, error) {
	state, err := openDir(staged, StateDir)
	if err != nil {
		return -1, err
	}
	defer unix.Close(state)
	return durable.Mkdir(state, replacedDir, 0o700)
}

// moveInto implements moveVisible for the directory with the path at. It merges the directories
// that only lead to partitions, such as Iggy's streams and topics.
func moveInto(from, to, replaced int, at string, step Steps) error {
	names, err := linux.Names(from)
	if err != nil {
		return err
	}
	slices.Sort(names)
	if i := slices.Index(names, bucket.MetaFile); i >= 0 { // last, because Kafka opens no log without it
		names = append(slices.Delete(names, i, i+1), bucket.MetaFile)
	}
	for _, name := range names {
		if name == StateDir || durable.IsTemp(name) {
			continue
		}
		whole := path.Join(at, name)
		var st unix.Stat_t
		if err := linux.Stat(to, name, &st); err == nil && st.Mode&unix.S_IFMT == unix.S_IFDIR {
			if merged, err := mergeInto(from, to, replaced, whole, step); err != nil {
				return err
			} else if merged {
				continue
			}
			moveAside := func() error { return durable.Rename(to, name, replaced, flattenPath(whole)) }
			if err := step.Do("finish:aside "+whole, moveAside); err != nil {
				return err
			}
		}
		move := func() error { return linux.Rename(from, name, to, name, 0) }
		if err := step.Do("finish:move "+whole, move); err != nil {
			return err
		}
	}
	return step.Do(strings.TrimSpace("finish:sync "+at), func() error {
		return errors.Join(durable.SyncDir(to), durable.SyncDir(from))
	})
}

// mergeInto moves the content of a staged directory into the existing directory of the same name,
// provided that the staged directory contains only directories. It reports whether that was the
// case.
func mergeInto(from, to, replaced int, at string, step Steps) (bool, error) {
	prepared, err := openDir(from, path.Base(at))
	if errors.Is(err, unix.ENOTDIR) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer unix.Close(prepared)
	entries, err := linux.Entries(prepared)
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

// flattenPath turns a path into a single file name.
func flattenPath(at string) string { return strings.ReplaceAll(at, "/", "_") }

// Discard atomically moves an outdated directory out of root. The end of the restore deletes it.
// staging is the result of [BeginRestore], and must contain a .tierfs.
func Discard(root, staging int, at string) error {
	parent, err := openDir(root, path.Dir(at))
	if err != nil {
		return err
	}
	defer unix.Close(parent)
	replaced, err := openReplaced(staging)
	if err != nil {
		return err
	}
	defer unix.Close(replaced)
	return durable.Rename(parent, path.Base(at), replaced, flattenPath(at))
}

// moveState moves the registry, the intents, the tombstones and the other state files into place.
// It moves the identity last, which completes the backing directory. The identity keeps the inode
// with which the restore claimed the volume.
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
		err := step.Do("finish:state "+name, func() error { return durable.Rename(state, name, to, name) })
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	err = step.Do("finish:drop", func() error {
		for _, name := range []string{FormatFile, TailsFile} { // these have no steps of their own
			if err := durable.Rename(state, name, to, name); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
		if err := moveFiles(state, to, bucket.HistoryDir); err != nil {
			return err
		}
		return removeRemaining(state)
	})
	if err != nil {
		return err
	}
	return step.Do("finish:identity", func() error { return durable.Rename(state, VolumeFile, to, VolumeFile) })
}

// removeRemaining removes from the staged .tierfs the files that a mount recreates, and the
// directories that were replaced.
func removeRemaining(state int) error {
	names, err := linux.Names(state)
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

// moveFiles moves all files of the subdirectory dir from one .tierfs to another. A missing
// directory counts as empty.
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
	names, err := linux.Names(old)
	if err != nil {
		return err
	}
	for _, name := range names {
		if err := linux.Rename(old, name, into, name, 0); err != nil {
			return err
		}
	}
	return durable.SyncDir(into)
}
