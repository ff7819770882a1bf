package linux

import (
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// KernelRelease returns the release of the running kernel, or "unknown".
func KernelRelease() string {
	var u unix.Utsname
	if err := unix.Uname(&u); err != nil {
		return "unknown"
	}
	return unix.ByteSliceToString(u.Release[:])
}

// BDIFile returns the path of one of the kernel's cache settings for a file system, in its backing
// device info. device has the form "major:minor".
func BDIFile(device, name string) string { return "/sys/class/bdi/" + device + "/" + name }

// SetReadAhead sets the kernel's read-ahead for a file system, unless bytes is 0. The FUSE protocol
// can only lower it.
func SetReadAhead(device string, bytes int64) error {
	if bytes <= 0 {
		return nil
	}
	return os.WriteFile(BDIFile(device, "read_ahead_kb"), strconv.AppendInt(nil, max(bytes>>10, 1), 10), 0)
}
