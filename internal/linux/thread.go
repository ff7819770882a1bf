package linux

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// ThreadName returns the name of a thread or process, which the kernel truncates to 15 bytes. It
// returns "" if the thread has exited.
func ThreadName(id uint32) string {
	name, _ := ThreadLine(id, "comm")
	return name
}

// ThreadLine returns the only line of a short file in /proc/ID. os.ReadFile needs three times as many system
// calls, and each stat of a remote segment and each attempt of a late send gets here.
func ThreadLine(id uint32, file string) (string, error) {
	fd, err := unix.Open("/proc/"+strconv.FormatUint(uint64(id), 10)+"/"+file, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return "", err
	}
	defer unix.Close(fd)

	var line [256]byte
	n, err := unix.Read(fd, line[:])
	return strings.TrimSuffix(string(line[:max(n, 0)]), "\n"), err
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
