package ctl

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// AddMountFlags sets MS_RDONLY or MS_NOEXEC on a running mount, in addition to the flags of every
// tierfs mount.
func AddMountFlags(point string, flags uintptr) error {
	remount := unix.MS_REMOUNT | unix.MS_BIND | unix.MS_NOSUID | unix.MS_NODEV | flags
	if err := unix.Mount("", point, "", remount, ""); err != nil {
		return fmt.Errorf("%s: the options ro and noexec cannot be set: %w", point, err)
	}
	return nil
}
