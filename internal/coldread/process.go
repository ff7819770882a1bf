package coldread

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
)

type callerKey struct{}

// WithCaller names the thread that a read, or another request, is for.
func WithCaller(ctx context.Context, tid uint32) context.Context {
	return context.WithValue(ctx, callerKey{}, tid)
}

// Caller returns the thread that WithCaller named; 0: it is not known.
func Caller(ctx context.Context) uint32 {
	tid, _ := ctx.Value(callerKey{}).(uint32)
	return tid
}

// process is told from a later one with the same number by its time of birth, in ticks since the machine's start.
type process struct {
	pid  uint32
	born uint64
}

// mark returns a number that only this process has, as far as 64 bits can tell. It is not 0.
func (p process) mark() uint64 { return uint64(p.pid)<<40 ^ p.born | 1<<63 }

// processOfThread asks the kernel for a thread's process.
func processOfThread(tid uint32) (process, error) {
	pid, err := processID(tid)
	if err != nil {
		return process{}, err
	}
	born, err := birth(pid)
	return process{pid, born}, err
}

// alive reports whether the process still runs.
func (p process) alive() bool {
	born, err := birth(p.pid)
	return err == nil && born == p.born
}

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

// birth reads a process' time of birth: field 22 of /proc/PID/stat, the 20th after
// the name, which stands in parentheses and may hold anything.
func birth(pid uint32) (ticks uint64, err error) {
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

// nameOf returns the name of a thread, or of a process, of which the kernel keeps 15 bytes. Empty: it has ended.
func nameOf(id uint32) string {
	name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", id))
	return strings.TrimSuffix(string(name), "\n")
}

// maxName is how many bytes of a process' name the kernel keeps.
const maxName = 15

// isNamed reports whether a thread, or its process, has one of these names.
func isNamed(tid uint32, names []string) bool {
	if len(names) == 0 || tid == 0 {
		return false
	}
	has := func(id uint32) bool {
		name := nameOf(id)
		return slices.ContainsFunc(names, func(n string) bool { return n[:min(len(n), maxName)] == name })
	}
	if has(tid) {
		return true
	}
	pid, err := processID(tid)
	return err == nil && pid != tid && has(pid)
}
