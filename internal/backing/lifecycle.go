package backing

import (
	"errors"
	"fmt"
	"io/fs"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux/durable"
)

// LifecycleFile is the file in .tierfs that keeps a known loss to a lifecycle rule in force across
// a restart. It exists only during such a loss. Versions that do not know the file ignore it.
const LifecycleFile = "lifecycle"

// WriteLifecycle durably replaces the [LifecycleFile] below the backing directory root, or removes
// it if data is empty. If it fails, the previous file stays.
func WriteLifecycle(root int, data []byte) error {
	if len(data) > maxFile { // an unmount could not pack the state directory
		return fmt.Errorf("%s: %w", LifecycleFile, unix.EFBIG)
	}
	state, err := openDir(root, StateDir)
	if err != nil {
		return err
	}
	defer unix.Close(state)
	if len(data) > 0 {
		return durable.WriteFile(state, LifecycleFile, data, 0o600)
	}
	err = durable.Unlink(state, LifecycleFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
