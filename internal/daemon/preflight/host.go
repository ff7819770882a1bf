package preflight

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"

	"golang.org/x/sys/unix"
)

// SysReadOnly reports whether /sys is read-only or missing. A mount's read-ahead and its limit on
// dirty pages can be set only through /sys.
func SysReadOnly() bool {
	err := unix.Access("/sys/class/bdi", unix.W_OK)
	return errors.Is(err, unix.EROFS) || errors.Is(err, unix.ENOENT)
}

// Offsets of the protocol version in INIT, the first request of a session (linux/fuse.h). The major
// and the minor version are 32-bit integers that follow a header of 40 bytes.
const (
	fuseMajor = 40
	fuseMinor = 44
)

// FUSEVersion returns the version of the kernel's FUSE protocol. It opens a FUSE session without
// mounting it, which needs root.
func FUSEVersion() (major, minor uint32, err error) {
	fuse, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return 0, 0, fmt.Errorf("open /dev/fuse: %w", err)
	}
	defer unix.Close(fuse)
	session, err := unix.Fsopen("fuse", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return 0, 0, fmt.Errorf("fsopen: %w", err)
	}
	defer unix.Close(session)
	for _, option := range [][2]string{
		{"source", "tierfs-version"}, {"fd", strconv.Itoa(fuse)}, {"rootmode", "40000"}, {"user_id", "0"}, {"group_id", "0"},
	} {
		if err := unix.FsconfigSetString(session, option[0], option[1]); err != nil {
			return 0, 0, fmt.Errorf("fsconfig %s: %w", option[0], err)
		}
	}
	if err := unix.FsconfigCreate(session); err != nil {
		return 0, 0, fmt.Errorf("fsconfig: %w", err)
	}
	request := make([]byte, 64<<10)
	n, err := unix.Read(fuse, request)
	if err != nil || n < fuseMinor+4 {
		return 0, 0, fmt.Errorf("read of %d bytes: %w", n, err)
	}
	return binary.NativeEndian.Uint32(request[fuseMajor:]), binary.NativeEndian.Uint32(request[fuseMinor:]), nil
}
