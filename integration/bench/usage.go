package main

import (
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// usage is what a process has used.
type usage struct {
	cpu        time.Duration
	reads      int64 // in bytes, from any file or socket
	diskReads  int64 // in bytes; reads from the page cache do not count
	diskWrites int64 // in bytes
}

// usageDuring returns what a process uses while work runs.
func usageDuring(pid int, work func() error) (usage, error) {
	before, err := usageOf(pid)
	if err != nil {
		return usage{}, err
	}
	if err := work(); err != nil {
		return usage{}, err
	}
	after, err := usageOf(pid)
	return usage{after.cpu - before.cpu, after.reads - before.reads, after.diskReads - before.diskReads, after.diskWrites - before.diskWrites}, err
}

// usageOf returns what a process has used since it began.
func usageOf(pid int) (usage, error) {
	var cpu unix.Timespec
	clock := int32(^pid<<3 | 2) // as clock_getcpuclockid(3) computes it
	if err := unix.ClockGettime(clock, &cpu); err != nil {
		return usage{}, fmt.Errorf("CPU time of process %d: %w", pid, err)
	}
	counters, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	if err != nil {
		return usage{}, err
	}
	used := usage{cpu: time.Duration(cpu.Nano())}
	for name, counter := range map[string]*int64{"rchar": &used.reads, "read_bytes": &used.diskReads, "write_bytes": &used.diskWrites} {
		_, value, _ := strings.Cut("\n"+string(counters), "\n"+name+":")
		if _, err := fmt.Sscan(value, counter); err != nil {
			return usage{}, fmt.Errorf("%s of process %d: %w", name, pid, err)
		}
	}
	return used, nil
}
