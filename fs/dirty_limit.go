package fs

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

// limitPoll is how often the dirty page limit is checked.
const limitPoll = time.Second

// dirtyLimit limits the size of a mount's dirty pages in the kernel's write-back cache. The kernel
// stores the limit as a share of the memory that is available for the page cache. The effective
// limit therefore drifts as programs allocate and free memory, and has to be set again.
//
// The kernel grants a mount only part of the limit, in proportion to the mount's share of all
// recent writes on the machine. A broker that appends slowly while another disk is busy would
// occasionally be throttled for 200 ms, because its part is smaller than its dirty data. The
// minimum is therefore set to the same value as the maximum.
type dirtyLimit struct {
	device   string       // as in /proc/self/mountinfo
	maxBytes int64        // in bytes; the kernel's default applies if 0, or without HasDirtyLimit
	headroom func() int64 // returns the bytes that currently fit in memory

	changed <-chan struct{} // signals that headroom may have changed abruptly
}

// bytes returns the limit that should apply now.
func (l dirtyLimit) bytes() int64 {
	if l.maxBytes <= 0 {
		return l.maxBytes
	}
	return min(l.maxBytes, max(l.headroom(), minDirtyLimit))
}

// minDirtyLimit is the lowest limit in bytes, however little memory is free. It allows two WRITEs
// of the maximum size.
const minDirtyLimit = 2 << 20

func (l dirtyLimit) file(name string) string { return linux.BDIFile(l.device, name) }

func (l dirtyLimit) write(name string, bytes int64) error {
	return os.WriteFile(l.file(name), strconv.AppendInt(nil, bytes, 10), 0)
}

func (l dirtyLimit) set() error {
	bytes := l.bytes()
	if bytes <= 0 {
		return nil
	}
	if !HasDirtyLimit() {
		return l.write("min_ratio", defaultDirtyPercent)
	}
	for _, f := range [...]struct {
		name  string
		value int64
	}{{"min_bytes", 0}, {"max_bytes", bytes}, {"strict_limit", 1}} {
		// the kernel refuses a minimum above the maximum, so the minimum is set last
		if err := l.write(f.name, f.value); err != nil {
			return err
		}
	}
	if err := l.write("min_bytes", bytes); err != nil {
		return fmt.Errorf("%w: %w", errNoMinimum, err)
	}
	return nil
}

// errNoMinimum means that the kernel accepted the maximum but rejected the minimum, because the sum
// of all mounts' minimums would be too large. Writers may then be throttled before they reach the
// limit.
var errNoMinimum = errors.New("the kernel may throttle writers briefly before they reach the dirty page limit")

// refresh sets the limit again if it has drifted by more than a sixteenth.
func (l dirtyLimit) refresh() error {
	bytes := l.bytes()
	if bytes <= 0 || !HasDirtyLimit() {
		return nil
	}
	for _, name := range [...]string{"max_bytes", "min_bytes"} {
		now, err := readNumber(l.file(name))
		if err != nil {
			return err
		}
		if off := now - bytes; off < -bytes/16 || off > bytes/16 {
			return l.set()
		}
	}
	return nil
}

// defaultDirtyPercent is the percentage of all dirty memory that the kernel allows a FUSE mount by
// default.
const defaultDirtyPercent = 1

// HasDirtyLimit reports whether the kernel accepts a limit in bytes on a mount's dirty pages (Linux
// 6.8 and later).
func HasDirtyLimit() bool {
	limits, err := filepath.Glob(linux.BDIFile("*", "max_bytes"))
	return err == nil && len(limits) > 0
}

// OwnDirtyLimit returns the kernel's default limit on the dirty pages of a FUSE mount, in bytes.
// That is 1 % of the system-wide limit, which is vm.dirty_bytes, or vm.dirty_ratio percent of the
// memory.
func OwnDirtyLimit() (int64, error) {
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		return 0, fmt.Errorf("sysinfo: %w", err)
	}
	return defaultDirtyLimit("/proc/sys/vm/", int64(info.Totalram)*int64(info.Unit))
}

func defaultDirtyLimit(settings string, memory int64) (int64, error) {
	dirty, err := readNumber(settings + "dirty_bytes")
	if err != nil {
		return 0, err
	}
	if dirty == 0 {
		percent, err := readNumber(settings + "dirty_ratio")
		if err != nil {
			return 0, err
		}
		dirty = memory / 100 * percent
	}
	return dirty / 100 * defaultDirtyPercent, nil
}

func readNumber(file string) (int64, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return 0, err
	}
	n, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", file, err)
	}
	return n, nil
}
