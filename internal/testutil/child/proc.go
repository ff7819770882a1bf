package child

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
)

// OpenFiles lists the descriptors of a process that point below dir, as "fd path". A descriptor
// that is closed meanwhile is left out.
func OpenFiles(pid int, dir string) ([]string, error) {
	fds := fmt.Sprintf("/proc/%d/fd", pid)
	entries, err := os.ReadDir(fds)
	if err != nil {
		return nil, err
	}
	var open []string
	for _, e := range entries {
		target, err := os.Readlink(filepath.Join(fds, e.Name()))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return nil, err
		}
		if strings.HasPrefix(target, dir+"/") {
			open = append(open, e.Name()+" "+target)
		}
	}
	return open, nil
}

// IsDirect reports whether a descriptor of a process has O_DIRECT.
func IsDirect(pid int, fd string) (bool, error) {
	info, err := os.ReadFile(fmt.Sprintf("/proc/%d/fdinfo/%s", pid, fd))
	if err != nil {
		return false, err
	}
	var position, flags int64
	_, err = fmt.Sscanf(string(info), "pos: %d\nflags: %o", &position, &flags)
	return flags&syscall.O_DIRECT != 0, err
}

// Status returns a numeric field of a process's /proc status file, such as VmRSS (in KiB).
func Status(pid int, line string) (int64, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	for l := range strings.Lines(string(status)) {
		if rest, ok := strings.CutPrefix(l, line+":"); ok {
			value, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
			return strconv.ParseInt(value, 10, 64)
		}
	}
	return 0, fmt.Errorf("process %d has no %s: it has ended", pid, line)
}

// portsGiven counts the ports that this process has requested. A port is never reused, so that a
// stopped server keeps its port.
var portsGiven atomic.Int64

// The allocated ports are below the kernel's ephemeral port range.
const (
	firstPort = 12_000
	lastPort  = 32_000
)

// FreePorts returns n loopback TCP ports that have no listener and that have not been allocated to
// any running process.
func FreePorts(n int) ([]int, error) {
	var ports []int
	for tried := 0; len(ports) < n; tried++ {
		if tried == lastPort-firstPort {
			return nil, fmt.Errorf("no %d ports from %d to %d are free", n, firstPort, lastPort-1)
		}
		port := firstPort + (os.Getpid()*64+int(portsGiven.Add(1)))%(lastPort-firstPort)
		err := claim(port)
		if errors.Is(err, syscall.EADDRINUSE) {
			continue
		}
		if err != nil {
			return nil, err
		}
		ports = append(ports, port)
	}
	return ports, nil
}

// claim fails with EADDRINUSE unless a TCP port is free and unclaimed. A claim is a socket on the
// UDP port with the same number, which stays open until this process exits. It is needed because
// the tests of other packages run concurrently, and a port has no listener while its server is
// starting or stopped.
func claim(port int) error {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_DGRAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	if err := syscall.Bind(fd, &syscall.SockaddrInet4{Port: port, Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		return errors.Join(err, syscall.Close(fd))
	}
	l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		return errors.Join(err, syscall.Close(fd))
	}
	return l.Close()
}
