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
)

// limitPoll is how often the limit is checked, roomPoll how often if it depends on the memory that is left.
const (
	limitPoll = 10 * time.Second
	roomPoll  = time.Second
)

// dirtyLimit limits the bytes that the kernel has gathered for a mount and not sent yet. The kernel stores the limit as a share of the memory that
// could be page cache, so it moves when programs take and free memory, and has to be set again.
//
// The kernel gives a writer only a part of the limit, by how much of all recent writes on the machine went to this mount. A broker that appends slowly
// beside a busy disk would be stopped for 200 ms now and then, because its part is smaller than what it has written. So the minimum is set to the same
// value as the maximum.
type dirtyLimit struct {
	device string       // as in /proc/self/mountinfo
	most   int64        // bytes; 0 keeps the kernel's own limit. So does a kernel without HasDirtyLimit
	room   func() int64 // for how many bytes there is memory now; nil: always for most

	changed <-chan struct{} // receives when room may have changed abruptly
}

// bytes returns the limit that is to hold now.
func (l dirtyLimit) bytes() int64 {
	if l.most <= 0 || l.room == nil {
		return l.most
	}
	return min(l.most, max(l.room(), leastLimit))
}

// leastLimit is the lowest limit in bytes, however little memory there is: two WRITEs of the largest size.
const leastLimit = 2 << 20

func (l dirtyLimit) file(name string) string { return "/sys/class/bdi/" + l.device + "/" + name }

func (l dirtyLimit) write(name string, bytes int64) error {
	return os.WriteFile(l.file(name), strconv.AppendInt(nil, bytes, 10), 0)
}

func (l dirtyLimit) set() error {
	bytes := l.bytes()
	if bytes <= 0 {
		return nil
	}
	if !HasDirtyLimit() {
		return l.write("min_ratio", ownPercent)
	}
	for _, f := range [...]struct {
		name  string
		value int64
	}{{"min_bytes", 0}, {"max_bytes", bytes}, {"strict_limit", 1}} { // the kernel refuses a minimum above the maximum, so the minimum is set last
		if err := l.write(f.name, f.value); err != nil {
			return err
		}
	}
	if err := l.write("min_bytes", bytes); err != nil {
		return fmt.Errorf("%w: %w", errNoMinimum, err)
	}
	return nil
}

// errNoMinimum means that the kernel took the maximum but refused the minimum, because the minimums of all mounts would be too much: writers may be
// slowed before the limit.
var errNoMinimum = errors.New("the kernel may throttle writers briefly before they reach the dirty page limit")

// keep sets the limit again if it is off by more than a 16th.
func (l dirtyLimit) keep() error {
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

// ownPercent is how much of all dirty memory the kernel itself allows a FUSE mount, in percent.
const ownPercent = 1

// HasDirtyLimit reports whether the kernel takes a limit in bytes for what it gathers for a mount (Linux 6.8 and later).
func HasDirtyLimit() bool {
	limits, err := filepath.Glob("/sys/class/bdi/*/max_bytes")
	return err == nil && len(limits) > 0
}

// OwnDirtyLimit returns how many bytes the kernel gathers for a FUSE mount if it takes no other limit: 1 % of the memory that may be dirty, which is
// vm.dirty_bytes, or vm.dirty_ratio percent of the memory that is available.
func OwnDirtyLimit() (int64, error) {
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		return 0, fmt.Errorf("sysinfo: %w", err)
	}
	return ownDirtyLimit("/proc/sys/vm/", int64(info.Totalram)*int64(info.Unit))
}

func ownDirtyLimit(settings string, memory int64) (int64, error) {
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
	return dirty / 100 * ownPercent, nil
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
