package linux

import (
	"fmt"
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
