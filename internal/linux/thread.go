package linux

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// ThreadName returns the name of a thread or process, which the kernel truncates to 15 bytes. It
// returns "" if the thread has exited.
func ThreadName(id uint32) string {
	// os.ReadFile needs three times as many system calls, and each stat of a remote segment gets here.
	fd, err := unix.Open(fmt.Sprintf("/proc/%d/comm", id), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return ""
	}
	defer unix.Close(fd)
	var name [64]byte // kernel threads have longer names
	n, _ := unix.Read(fd, name[:])
	return strings.TrimSuffix(string(name[:max(n, 0)]), "\n")
}

// ThreadStatus returns the fields of /proc/PID/status of a thread.
func ThreadStatus(thread uint32) (map[string]string, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", thread))
	if err != nil {
		return nil, err
	}
	status := map[string]string{}
	for line := range strings.Lines(string(text)) {
		key, value, _ := strings.Cut(line, ":")
		status[key] = strings.TrimSpace(value)
	}
	return status, nil
}

// YieldCPU lets the threads run that wait for the caller's core, also those of other programs. They
// would otherwise wait for the end of its time slice, which takes milliseconds.
func YieldCPU() { _, _, _ = unix.Syscall(unix.SYS_SCHED_YIELD, 0, 0, 0) }
