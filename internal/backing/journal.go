package backing

import (
	"errors"
	"io/fs"
	"path"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux/durable"
)

const (
	// StoppedFile, in .tierfs, lists the partitions that a restore has left out because of a finding.
	StoppedFile = "stopped"
	// journalFile contains the progress of a restore. It is in the .tierfs of the staging
	// directory, and is removed when the restore ends.
	journalFile = "journal"
	maxJournal  = 256 << 20 // bytes
)

// WriteJournal durably writes the journal. staging is the result of [BeginRestore], and must
// contain a .tierfs.
func WriteJournal(staging int, j any) error {
	state, err := openDir(staging, StateDir)
	if err != nil {
		return err
	}
	defer unix.Close(state)
	return WriteJSON(state, journalFile, j)
}

// ReadJournal reads the journal of the unfinished restore in root. It leaves j unchanged if there
// is no journal.
func ReadJournal(root int, j any) error {
	_, complete, err := Restoring(root)
	if err != nil {
		return err
	}
	dir := restoreDir
	if complete {
		dir = restoredDir
	}
	return readIfExists(root, path.Join(StateDir, dir, StateDir), journalFile, j)
}

// ReadStopped reads [StoppedFile]. It leaves into unchanged if the file does not exist.
func ReadStopped(root int, into any) error { return readIfExists(root, StateDir, StoppedFile, into) }

func readIfExists(root int, dir, name string, into any) error {
	state, err := openDir(root, dir)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(state)
	b, err := durable.ReadFile(state, name, maxJournal)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return parseJSON(name, b, into)
}
