package backing

import (
	"errors"
	"io/fs"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
)

// MaxCheckpoint is the size limit, in bytes, for reading a broker's checkpoint file.
const MaxCheckpoint = 64 << 20

// SaveRecoveryPoints copies into the guard the files that a broker empties when it is started on
// the unmounted backing directory (see [layout.Broker.EmptiedFile]). For Kafka, this is the file
// with the recovery points. The broker must have stopped, and must have no access to the backing
// directory until [RestoreRecoveryPoints].
func SaveRecoveryPoints(root int) error {
	to, err := openGuardCopy(root)
	if to < 0 || err != nil {
		return err
	}
	defer unix.Close(to)
	for _, b := range layout.Brokers() {
		if name, empty := b.EmptiedFile(); name != "" {
			err = errors.Join(err, saveFile(root, to, name, empty))
		}
	}
	return err
}

func saveFile(root, to int, name, empty string) error {
	b, err := ReadAsOwner(root, name, MaxCheckpoint)
	isEmpty := err == nil && string(b) == empty
	if errors.Is(err, fs.ErrNotExist) || isEmpty {
		return nil
	}
	if err != nil {
		return err
	}
	return durable.WriteFile(to, name, b, 0o644) // for readSaved, also after a chown of the guard
}

// RestoreRecoveryPoints restores the files that a failed broker startup has emptied, and reports
// whether there were any. It removes the saved copies, because they become stale once the broker
// runs.
func RestoreRecoveryPoints(root int) (restored bool, err error) {
	from, err := openGuardCopy(root)
	if from < 0 || err != nil {
		return false, err
	}
	defer unix.Close(from)
	for _, b := range layout.Brokers() {
		if name, empty := b.EmptiedFile(); name != "" {
			one, failed := restoreFile(from, root, name, empty)
			restored = restored || one
			err = errors.Join(err, failed)
		}
	}
	return restored, err
}

// ReadCheckpoint returns a checkpoint file of the root as it will be after [RestoreRecoveryPoints].
// The saved copy stays, because the mount may still fail.
func ReadCheckpoint(root int, name string) ([]byte, error) {
	now, err := durable.ReadFile(root, name, MaxCheckpoint)
	if err != nil || !slices.ContainsFunc(layout.Brokers(), func(b *layout.Broker) bool {
		emptied, empty := b.EmptiedFile()
		return emptied == name && string(now) == empty
	}) {
		return now, err
	}
	from, err := openGuardCopy(root)
	if from < 0 || err != nil {
		return now, err
	}
	defer unix.Close(from)
	if saved, err := readSaved(from, name); !errors.Is(err, fs.ErrNotExist) {
		return saved, err
	}
	return now, nil
}

// readSaved reads a copy in the guard. The broker's user may have made the guard, and have moved
// another user's private file into it. Such a file is no copy, so the error is fs.ErrNotExist.
func readSaved(from int, name string) ([]byte, error) {
	owner, err := linux.OwnerOf(from) // the broker's user does not count, because a copy is readable for all
	if err != nil {
		return nil, err
	}
	saved, err := owner.ReadFile(from, name, MaxCheckpoint)
	if errors.Is(err, linux.ErrPrivate) {
		return nil, fs.ErrNotExist
	}
	return saved, err
}

func restoreFile(from, root int, name, empty string) (restored bool, err error) {
	saved, err := readSaved(from, name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	now, err := durable.ReadFile(root, name, MaxCheckpoint)
	if err != nil || string(now) != empty {
		return false, durable.Unlink(from, name)
	}
	err = ReplaceCheckpoint(root, from, name, saved) // its rename also removes the copy
	return err == nil, err
}

// ReplaceCheckpoint replaces a checkpoint file in the root. The new file gets the owner and mode of
// the old file before the rename, so that a crash cannot leave a checkpoint that the broker cannot
// read. The file is prepared under the same name in scratch, which must be a directory on the same
// file system.
func ReplaceCheckpoint(root, scratch int, name string, content []byte) error {
	var old unix.Stat_t
	if err := linux.Stat(root, name, &old); err != nil {
		return err
	}
	// A private checkpoint of root's would show that the broker runs as root; see package brokeruser.
	if err := durable.WriteFile(scratch, name, content, 0o644); err != nil {
		return err
	}
	fd, err := linux.Open(scratch, name, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if err := unix.Fchown(fd, int(old.Uid), int(old.Gid)); err != nil {
		return linux.PathError("chown", name, err)
	}
	if err := unix.Fchmod(fd, old.Mode&0o777); err != nil {
		return linux.PathError("chmod", name, err)
	}
	if err := durable.SyncFile(fd); err != nil {
		return err
	}
	return durable.Rename(scratch, name, root, name)
}

// openGuardCopy opens the guard's directory for saved copies, and creates it if necessary. It
// returns -1 if there is no guard.
func openGuardCopy(root int) (int, error) {
	name, err := findGuard(root)
	if err != nil || name == "" {
		return -1, err
	}
	guard, err := durable.Mkdir(root, name, 0o755)
	if err != nil {
		return -1, err
	}
	defer unix.Close(guard)
	return durable.Mkdir(guard, guardCopy, 0o700)
}
