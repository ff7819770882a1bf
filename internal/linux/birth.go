package linux

import (
	"math"

	"golang.org/x/sys/unix"
)

// UnknownBirth is the birth of an inode that is missing, or whose file system records none.
const UnknownBirth = math.MinInt64

// Birth returns the time at which the kernel created an inode, in nanoseconds. Unlike the mtime, which
// Kafka's cleaner copies from its input, no program can set it. An empty name means dir itself.
func Birth(dir int, name string) int64 {
	var st unix.Statx_t
	err := unix.Statx(dir, name, unix.AT_EMPTY_PATH|unix.AT_SYMLINK_NOFOLLOW, unix.STATX_BTIME, &st)
	if err != nil || st.Mask&unix.STATX_BTIME == 0 {
		return UnknownBirth
	}
	return st.Btime.Sec*1e9 + int64(st.Btime.Nsec)
}
