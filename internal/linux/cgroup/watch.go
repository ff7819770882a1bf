package cgroup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux/mountinfo"
)

const (
	// pollInterval is the longest time between two checks, and so the delay until a change that the
	// kernel does not report is noticed.
	pollInterval = time.Second
	// minInterval is the shortest time between two checks, however often other cgroups change.
	minInterval = 10 * time.Millisecond
)

// A Watcher tracks the memory limit of this process while limits change and while the process is
// moved to other cgroups. Its methods may be called concurrently.
type Watcher struct {
	mounts  []mountinfo.Mount // of cgroup file systems
	groups  string            // the file that lists the cgroups of this process
	timeout time.Duration     // how long Run waits for a write before it checks anyway
	limit   atomic.Pointer[MemoryLimit]
}

// NewWatcher finds the current limit. After an error the Watcher is usable too, and reports no limit
// until a check succeeds.
func NewWatcher() (*Watcher, error) {
	w := &Watcher{groups: "/proc/self/cgroup", timeout: pollInterval}
	w.limit.Store(new(MemoryLimit))
	mounts, err := mountinfo.Mounts()
	for _, m := range mounts {
		if m.Type == "cgroup" || m.Type == "cgroup2" {
			w.mounts = append(w.mounts, m)
		}
	}
	return w, errors.Join(err, w.check())
}

// Limit returns the lowest limit that applied to this process at the last check.
func (w *Watcher) Limit() MemoryLimit { return *w.limit.Load() }

// LimitOf returns the lowest limit of any thread, as far as this process can see its cgroups.
func (w *Watcher) LimitOf(thread uint32) (MemoryLimit, error) {
	groups, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", thread))
	if err != nil {
		return MemoryLimit{}, fmt.Errorf("cgroups of thread %d: %w", thread, err)
	}
	return lowest(string(groups), w.mounts), nil
}

// check reads the limit again. After an error the previous limit stays.
func (w *Watcher) check() error {
	groups, err := os.ReadFile(w.groups)
	if errors.Is(err, os.ErrNotExist) { // a kernel without cgroups
		return nil
	}
	if err != nil {
		return fmt.Errorf("cgroups of this process: %w", err)
	}
	limit := lowest(string(groups), w.mounts)
	w.limit.Store(&limit)
	return nil
}

// Run calls changed with each new limit until ctx ends.
//
// Polling alone would be too slow: writers fill a cgroup with dirty pages in a tenth of a second.
// The kernel has no event for a process that is moved, so Run checks after every write to a cgroup
// file.
func (w *Watcher) Run(ctx context.Context, changed func(MemoryLimit)) {
	writes, err := notifyWrites(w.mounts)
	if err != nil { // for example in a user namespace
		w.follow(ctx, changed, pollInterval, func() {})
		return
	}
	defer writes.Close()
	defer context.AfterFunc(ctx, func() { _ = writes.Close() })() // interrupts awaitWrite
	w.follow(ctx, changed, minInterval, func() { awaitWrite(writes, w.timeout) })
}

// follow checks the limit until ctx ends. Between two checks it pauses and then calls await.
func (w *Watcher) follow(ctx context.Context, changed func(MemoryLimit), interval time.Duration, await func()) {
	for {
		before := w.Limit()
		if w.check() == nil && w.Limit() != before {
			changed(w.Limit())
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(interval):
		}
		await()
	}
}

// notifyWrites returns a fanotify group that reports writes to the file systems of mounts.
func notifyWrites(mounts []mountinfo.Mount) (*os.File, error) {
	fd, err := unix.FanotifyInit(unix.FAN_CLASS_NOTIF|unix.FAN_CLOEXEC|unix.FAN_NONBLOCK, unix.O_RDONLY|unix.O_CLOEXEC)
	if err != nil {
		return nil, err
	}
	for _, m := range mounts {
		// Polling covers a file system that cannot be marked.
		_ = unix.FanotifyMark(fd, unix.FAN_MARK_ADD|unix.FAN_MARK_FILESYSTEM, unix.FAN_MODIFY, unix.AT_FDCWD, m.Point)
	}
	return os.NewFile(uintptr(fd), "fanotify"), nil
}

// awaitWrite waits for events of a fanotify group, at most for timeout, and discards them.
func awaitWrite(writes *os.File, timeout time.Duration) {
	const size = int(unsafe.Sizeof(unix.FanotifyEventMetadata{}))
	var events [64]unix.FanotifyEventMetadata
	// Errors are the deadline, the end of Run, or an event whose file cannot be opened for reading.
	_ = writes.SetReadDeadline(time.Now().Add(timeout))
	n, _ := writes.Read(unsafe.Slice((*byte)(unsafe.Pointer(&events)), len(events)*size))
	for _, e := range events[:n/size] {
		if e.Fd >= 0 {
			_ = unix.Close(int(e.Fd))
		}
	}
}
