package preflight

import (
	"encoding/binary"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Request for quotactl_fd(2): the state of a file system's quotas, in a struct fs_quota_stat of 80
// bytes. Its second field has the flags.
const (
	quotaState      = 0x5805 << 8 // Q_XGETQSTAT for users; the answer covers groups and projects too
	quotaStateBytes = 80
	quotaFlagsAt    = 2
	// quotaEnforced are the flags of enforced limits, of users, groups and projects.
	quotaEnforced = 1<<1 | 1<<3 | 1<<5
)

// QuotaRefuses reports whether quotas of a file system may refuse writes of this process. They
// do not apply to root on ext4, but they do on XFS. It returns false on btrfs, whose quotas
// are of another kind: there the reserve for late writes counts against the same quota.
func QuotaRefuses(fd int) bool {
	var state [quotaStateBytes]byte
	_, _, errno := unix.Syscall6(unix.SYS_QUOTACTL_FD, uintptr(fd), quotaState, 0, uintptr(unsafe.Pointer(&state[0])), 0, 0)
	var disk unix.Statfs_t
	if errno != 0 || unix.Fstatfs(fd, &disk) != nil { // the file system has no quotas
		return false
	}
	return enforces(state[:]) && (disk.Type != unix.EXT4_SUPER_MAGIC || !mayPassQuotas())
}

func enforces(state []byte) bool {
	return binary.NativeEndian.Uint16(state[quotaFlagsAt:])&quotaEnforced != 0
}

// mayPassQuotas reports whether this process has CAP_SYS_RESOURCE.
func mayPassQuotas() bool {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var data [2]unix.CapUserData
	return unix.Capget(&header, &data[0]) == nil && data[0].Effective&(1<<unix.CAP_SYS_RESOURCE) != 0
}

// FileSizeLimited reports whether the size of files is limited for this process. It tries to remove
// the limit first. A gathered write beyond it would fail after the broker was told that it succeeded.
func FileSizeLimited() bool {
	infinite := unix.Rlimit{Cur: unix.RLIM_INFINITY, Max: unix.RLIM_INFINITY}
	var now unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_FSIZE, &now) != nil || now.Cur == unix.RLIM_INFINITY {
		return false
	}
	return unix.Setrlimit(unix.RLIMIT_FSIZE, &infinite) != nil
}
