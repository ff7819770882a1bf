package backing

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
)

// tierfs has three directories in the root of a backing directory: .tierfs, the same under
// packingName, and the guard. While nothing is mounted, the broker's user can give such a name to
// any directory in the root, also to one that only root may change. Neither the name nor the owner
// therefore identifies them. Their content does, because that user cannot add to it.

var errForeignDir = errors.New("the name is reserved for tierfs, but the directory has other content; move it out of the log directory")

// isSignature reports whether an entry of dir shows that tierfs has created dir.
func isSignature(dir int, entry string) bool {
	switch entry {
	case guardReadme:
		readme, _ := durable.ReadFile(dir, entry, maxFile) // an unreadable file shows nothing
		return strings.Contains(string(readme), "tierfs")
	case guardCopy: // a cleanup job may have removed the README, which is an old file
		return hasOnlySavedFiles(dir)
	}
	return entry == VolumeFile || slices.Contains(packedDirs, entry)
}

// hasOnlySavedFiles reports whether a guard's copy has nothing but the files of [SaveState] and
// [SaveRecoveryPoints].
func hasOnlySavedFiles(guard int) bool {
	dir, err := openDir(guard, guardCopy)
	if err != nil {
		return false
	}
	defer unix.Close(dir)

	names, err := linux.Names(dir)
	for _, b := range layout.Brokers() {
		saved, _ := b.EmptiedFile()
		names = slices.DeleteFunc(names, func(name string) bool { return name == saved || Hidden(name) })
	}
	return err == nil && len(names) == 0
}

// ownEntries lists one of the three directories, with its signatures last. It fails with
// errForeignDir for another directory.
func ownEntries(dir int, name string) ([]string, error) {
	entries, err := linux.Names(dir)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}

	var signatures, early, others []string
	for _, entry := range entries {
		switch {
		case isSignature(dir, entry):
			signatures = append(signatures, entry)
		case entry == LockFile, entry == RootFile, durable.IsTemp(entry): // may precede any signature
			early = append(early, entry)
		default:
			others = append(others, entry)
		}
	}

	if len(signatures) == 0 && len(others) > 0 {
		return nil, fmt.Errorf("%s: %w", name, errForeignDir)
	}
	return slices.Concat(others, early, signatures), nil
}

// checkOwnDir fails if name is a directory that tierfs has not created.
func checkOwnDir(root int, name string) error {
	dir, err := openDir(root, name)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(dir)

	_, err = ownEntries(dir, name)
	return err
}

// removeOwnDir durably removes one of the three directories, or a file in its place. The signatures
// are removed last, so that the call can be repeated after a crash.
func removeOwnDir(root int, name string) error {
	dir, err := openDir(root, name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return durable.SyncDir(root)
	case errors.Is(err, unix.ENOTDIR):
		return durable.Unlink(root, name)
	case err != nil:
		return err
	}
	defer unix.Close(dir)

	entries, err := ownEntries(dir, name)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if err := removeAll(dir, entry); err != nil {
			return err
		}
	}

	if err := linux.Unlink(root, name, unix.AT_REMOVEDIR); err != nil {
		return err
	}
	return durable.SyncDir(root)
}

// removeAll durably removes a file or a tree inside one of the three directories.
func removeAll(dir int, name string) error {
	if err := os.RemoveAll(fmt.Sprintf("/proc/self/fd/%d/%s", dir, name)); err != nil {
		return err
	}
	return durable.SyncDir(dir)
}
