package preflight

import (
	"encoding/binary"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Constants for the quotactl_fd(2) request that returns the state of a file system's quotas. The
// result is a struct fs_quota_stat of 80 bytes, whose second field has the flags.
const (
	quotaState      = 0x5805 << 8 // Q_XGETQSTAT for users; also covers groups and projects
	quotaStateBytes = 80
	quotaFlagsAt    = 2
	// quotaEnforced has the enforcement flags of user, group and project quotas.
	quotaEnforced = 1<<1 | 1<<3 | 1<<5
)

// QuotaRefuses reports whether the quotas of a file system may refuse writes by this process.
// Quotas do not apply to root on ext4, but they do on XFS. The result is false on btrfs, whose
// quotas work differently: the write-back reserve counts against the same quota.
func QuotaRefuses(fd int) bool {
	var state [quotaStateBytes]byte
	_, _, errno := unix.Syscall6(unix.SYS_QUOTACTL_FD, uintptr(fd),
		quotaState, 0, uintptr(unsafe.Pointer(&state[0])), 0, 0)
	var disk unix.Statfs_t
	if errno != 0 || unix.Fstatfs(fd, &disk) != nil { // the file system has no quotas
		return false
	}
	return enforces(state[:]) && (disk.Type != unix.EXT4_SUPER_MAGIC || !mayExceedQuotas())
}

func enforces(state []byte) bool {
	return binary.NativeEndian.Uint16(state[quotaFlagsAt:])&quotaEnforced != 0
}

// mayExceedQuotas reports whether this process has CAP_SYS_RESOURCE.
func mayExceedQuotas() bool {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var data [2]unix.CapUserData
	return unix.Capget(&header, &data[0]) == nil && data[0].Effective&(1<<unix.CAP_SYS_RESOURCE) != 0
}

// FileSizeLimited tries to remove the file size limit of this process, and reports whether a limit
// remains. A write-back beyond the limit would fail after the broker's write has already succeeded.
func FileSizeLimited() bool {
	infinite := unix.Rlimit{Cur: unix.RLIM_INFINITY, Max: unix.RLIM_INFINITY}
	var now unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_FSIZE, &now) != nil || now.Cur == unix.RLIM_INFINITY {
		return false
	}
	return unix.Setrlimit(unix.RLIMIT_FSIZE, &infinite) != nil
}
