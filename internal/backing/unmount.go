package backing

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux/durable"
)

// StampAttribute names the extended attribute of N.uploaded that says under which conditions N.log
// is known to match the marker. Versions that do not know the attribute ignore it.
const StampAttribute = "trusted.tierfs.stamp"

// CleanUnmountFile is the file in .tierfs with a [CleanUnmount]. It exists from a clean unmount until
// the next mount. Versions that do not know the file ignore it.
const CleanUnmountFile = "unmounted"

// CleanUnmount lets the next mount accept the stamps of the last one; see [StampAttribute].
type CleanUnmount struct {
	Series uint64 `json:"series,string"` // part of each stamp
	Nonce  string `json:"nonce"`         // [Epoch.Nonce] at the unmount
}

// WriteCleanUnmount durably writes the [CleanUnmountFile] into .tierfs, which is open as state. Any
// later change of a file gives it a ctime that it did not have before the call.
func WriteCleanUnmount(state int, unmount CleanUnmount) error {
	if err := awaitNewTimestamp(state); err != nil {
		return err
	}
	return WriteJSON(state, CleanUnmountFile, unmount)
}

// awaitNewTimestamp touches a directory until its ctime changes. Timestamps advance in ticks of a few
// milliseconds, or of a second on ext4 with small inodes, and two changes in one tick look like one.
func awaitNewTimestamp(dir int) error {
	const attempts = 1500
	pause := unix.NsecToTimespec(2e6)

	var first unix.Timespec
	for i := range attempts {
		var st unix.Stat_t
		if err := errors.Join(unix.UtimesNanoAt(dir, ".", nil, 0), unix.Fstat(dir, &st)); err != nil {
			return fmt.Errorf("touch %s: %w", StateDir, err)
		}
		if i == 0 {
			first = st.Ctim
		}
		if st.Ctim != first {
			return durable.SyncDir(dir)
		}
		_ = unix.Nanosleep(&pause, nil) // the file system's clock is real even where Go's is simulated
	}
	return fmt.Errorf("the timestamps of %s do not advance", StateDir)
}
