package linux

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// mpolLocal is MPOL_LOCAL of mbind(2), which allocates memory on the node of the CPU that first
// touches it.
const mpolLocal = 4

// LockOnFault keeps each page of the private mapping p present from its first use on.
func LockOnFault(p []byte) error {
	// Without a memory policy, NUMA balancing makes locked pages briefly inaccessible. It does not
	// touch shared memory. An error means that there is only one node, or that the container may
	// not set policies.
	address, size := unsafe.Pointer(&p[0]), uintptr(len(p))
	_, _, _ = unix.Syscall6(unix.SYS_MBIND, uintptr(address), size, mpolLocal, 0, 0, 0)

	if _, _, errno := unix.Syscall(unix.SYS_MLOCK2, uintptr(address), size, unix.MLOCK_ONFAULT); errno != 0 {
		return errno
	}
	return nil
}

// ProbeLock returns an error if this process may not lock size more bytes of memory. The probe does
// not allocate that memory.
func ProbeLock(size int) error {
	p, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_NORESERVE)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Munmap(p) }()
	return LockOnFault(p)
}

// LocksWithoutLimit reports whether this process may lock any amount of memory, because it has no
// RLIMIT_MEMLOCK or may exceed it.
func LocksWithoutLimit() bool {
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_MEMLOCK, &limit) != nil {
		return false
	}
	return limit.Cur == unix.RLIM_INFINITY || ProbeLock(int(limit.Cur)+unix.Getpagesize()) == nil
}
