package backing

import (
	"errors"
	"io/fs"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
)

// TailsFile is the file in .tierfs that says that the store may have tails of the volume. A mount
// without backup.enabled looks for tails, and deletes them, only if the file exists. It is empty, or has
// the time of [WriteBackupStopped].
const TailsFile = "tails"

// ReadBackupStopped returns the time in [TailsFile], or zero if it has none or is unreadable.
func ReadBackupStopped(state int) (at time.Time) {
	if ReadJSON(state, TailsFile, &at) != nil {
		return time.Time{}
	}
	return at
}

// WriteBackupStopped durably records when a mount has found that the settings lack backup.enabled.
func WriteBackupStopped(state int, at time.Time) error { return WriteJSON(state, TailsFile, at) }

// HasTails reports whether [TailsFile] exists. state is the descriptor of .tierfs.
func HasTails(state int) bool {
	var st unix.Stat_t
	return linux.Stat(state, TailsFile, &st) == nil
}

// HasTails reports whether [TailsFile] may exist.
func (s *State) HasTails() bool {
	_, err := s.read(TailsFile, maxFile)
	return !errors.Is(err, fs.ErrNotExist)
}

// SetHasTails durably creates or removes [TailsFile].
func SetHasTails(state int, has bool) error {
	switch {
	case has == HasTails(state):
		return nil
	case has:
		return durable.WriteFile(state, TailsFile, nil, 0o600)
	}
	if err := durable.Unlink(state, TailsFile); !errors.Is(err, unix.ENOENT) {
		return err
	}
	return nil
}
