package container

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// killTimeout is how long a process may take to exit after SIGKILL.
const killTimeout = time.Minute

// StopBroker stops the running processes of the pod's broker, so that the container runtime
// restarts them. They get SIGTERM, and SIGKILL after the grace period.
func (p Pod) StopBroker(grace time.Duration, log *slog.Logger) error {
	return stop(BrokerVariable+"="+string(p), grace, log)
}

// awaitBroker reports whether the processes of the pod's broker have all exited within the timeout.
func (p Pod) awaitBroker(timeout time.Duration) bool {
	pidfds, _ := find(BrokerVariable + "=" + string(p)) // StopBroker reports the error
	defer closeAll(pidfds)
	return signal(pidfds, 0, timeout)
}

func closeAll(pidfds []int) {
	for _, fd := range pidfds {
		_ = unix.Close(fd)
	}
}

// stop ends all other processes whose environment has the entry, and waits for them to exit.
func stop(entry string, grace time.Duration, log *slog.Logger) error {
	pidfds, err := find(entry)
	if len(pidfds) == 0 {
		return err
	}
	defer closeAll(pidfds)
	log.Warn("stopping processes that must not run without the mount", "environment", entry, "processes", len(pidfds))
	terminated := grace > 0 && signal(pidfds, unix.SIGTERM, grace)
	if terminated || signal(pidfds, unix.SIGKILL, killTimeout) {
		return nil
	}
	return fmt.Errorf("a process with %s has not exited within %v of SIGKILL", entry, killTimeout)
}

// find returns a pidfd for each other process whose environment has the entry.
func find(entry string) (pidfds []int, err error) {
	names, err := os.ReadDir("/proc")
	if err != nil {
		return nil, fmt.Errorf("list processes: %w", err)
	}
	for _, name := range names {
		pid, err := strconv.Atoi(name.Name())
		if err != nil || pid == os.Getpid() {
			continue
		}
		fd, err := unix.PidfdOpen(pid, 0) // first, so that a reused process id gets no signal
		if err != nil {
			continue // the process has exited
		}
		environ, _ := os.ReadFile("/proc/" + name.Name() + "/environ")
		if slices.Contains(strings.Split(string(environ), "\x00"), entry) {
			pidfds = append(pidfds, fd)
		} else {
			_ = unix.Close(fd)
		}
	}
	return pidfds, nil
}

// signal sends a signal to the processes, and reports whether they all exit within the timeout.
func signal(pidfds []int, s unix.Signal, timeout time.Duration) bool {
	for _, fd := range pidfds {
		_ = unix.PidfdSendSignal(fd, s, nil, 0) // the process may have exited
	}
	deadline := time.Now().Add(timeout)
	for len(pidfds) > 0 {
		millis := max(0, time.Until(deadline).Milliseconds())
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(pidfds[0]), Events: unix.POLLIN}}, int(millis))
		switch {
		case n > 0:
			pidfds = pidfds[1:]
		case !errors.Is(err, unix.EINTR):
			return false
		}
	}
	return true
}
