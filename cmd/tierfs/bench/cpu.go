package bench

import (
	"fmt"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// cpuTimes are seconds of CPU time, summed over the machine's cores.
type cpuTimes struct {
	busy, idle float64 // busy includes the time that a hypervisor has given to other machines
	own        float64 // the part of busy in the daemon and in the runs of fio that have ended
}

// readCPUTimes returns the totals since the machine's start. daemon is a process id.
func readCPUTimes(daemon int) (cpuTimes, error) {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return cpuTimes{}, err
	}
	machine, err := proc.Stat()
	if err != nil {
		return cpuTimes{}, err
	}
	process, err := proc.Proc(daemon)
	if err != nil {
		return cpuTimes{}, err
	}
	stat, err := process.Stat()
	if err != nil {
		return cpuTimes{}, err
	}
	var fio unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_CHILDREN, &fio); err != nil {
		return cpuTimes{}, fmt.Errorf("getrusage: %w", err)
	}

	t := machine.CPUTotal
	return cpuTimes{
		busy: t.User + t.Nice + t.System + t.IRQ + t.SoftIRQ + t.Steal, idle: t.Idle + t.Iowait,
		own: stat.CPUTime() + time.Duration(fio.Utime.Nano()+fio.Stime.Nano()).Seconds(),
	}, nil
}

// plus returns t plus sign times u.
func (t cpuTimes) plus(u cpuTimes, sign float64) cpuTimes {
	return cpuTimes{busy: t.busy + sign*u.busy, idle: t.idle + sign*u.idle, own: t.own + sign*u.own}
}

// contended reports whether the CPUs were saturated, and other programs took more than the benchmark.
func (t cpuTimes) contended() bool { return t.idle < t.busy/10 && t.own < t.busy/2 }
