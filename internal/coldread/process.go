package coldread

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

// process identifies a process. Its start time, in clock ticks since boot, distinguishes it from a
// later process with the same PID.
type process struct {
	pid     uint32
	started uint64
}

// key returns a nonzero number that identifies the process, as far as 64 bits allow.
func (p process) key() uint64 { return uint64(p.pid)<<40 ^ p.started | 1<<63 }

// processOfThread looks up a thread's process in /proc.
func processOfThread(tid uint32) (process, error) {
	pid, err := processID(tid)
	if err != nil {
		return process{}, err
	}
	started, err := startTime(pid)
	return process{pid, started}, err
}

// alive reports whether the process may still be running. A lack of descriptors or memory must not make
// tierfs forget a broker.
func (p process) alive() bool {
	started, err := startTime(p.pid)
	if err != nil {
		return !hasExited(err)
	}
	return started == p.started
}

// threadExists reports whether a thread may still be running.
func threadExists(tid uint32) bool {
	_, err := startTime(tid)
	return !hasExited(err)
}

// hasExited reports whether an error in reading /proc shows that the thread or the process is gone.
func hasExited(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ESRCH) }

// processID reads a thread's process from /proc/TID/status.
func processID(tid uint32) (uint32, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", tid))
	if err != nil {
		return 0, err
	}
	for line := range bytes.Lines(status) {
		if value, ok := bytes.CutPrefix(line, []byte("Tgid:")); ok {
			pid, err := strconv.ParseUint(string(bytes.TrimSpace(value)), 10, 32)
			return uint32(pid), err
		}
	}
	return 0, fmt.Errorf("/proc/%d/status has no process ID", tid)
}

// startTime returns the start time of a process. That is field 22 of /proc/PID/stat, or the 20th
// field after the name, which is in parentheses and may contain any character.
func startTime(pid uint32) (ticks uint64, err error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	if len(fields) < 20 {
		return 0, fmt.Errorf("/proc/%d/stat has %d fields", pid, len(fields))
	}
	return strconv.ParseUint(string(fields[19]), 10, 64)
}

// maxName is the length in bytes to which the kernel truncates a process name.
const maxName = 15

// isNamed reports whether a thread, or its process, has one of these names.
func isNamed(tid uint32, names []string) bool {
	if len(names) == 0 || tid == 0 {
		return false
	}
	has := func(id uint32) bool {
		name := linux.ThreadName(id)
		return slices.ContainsFunc(names, func(n string) bool { return n[:min(len(n), maxName)] == name })
	}
	if has(tid) {
		return true
	}
	pid, err := processID(tid)
	return err == nil && pid != tid && has(pid)
}
