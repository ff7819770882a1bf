package linux

import "golang.org/x/sys/unix"

// YieldCPU lets the threads run that wait for the caller's core, also those of other programs. They
// would otherwise wait for the end of its time slice, which takes milliseconds.
func YieldCPU() { _, _, _ = unix.Syscall(unix.SYS_SCHED_YIELD, 0, 0, 0) }
