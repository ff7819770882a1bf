package mountinfo

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// eachNamespace calls visit for each mount namespace that contains a process, until visit returns
// false. The namespace of this process comes first.
func eachNamespace(visit func(namespace) bool) error {
	own, err := Mounts()
	if err != nil {
		return err
	}
	if !visit(namespace{0, own}) {
		return nil
	}
	processes, err := os.ReadDir("/proc")
	if err != nil {
		return fmt.Errorf("list of processes: %w", err)
	}
	seen := map[string]bool{}
	if name, err := os.Readlink("/proc/self/ns/mnt"); err == nil {
		seen[name] = true
	}
	for _, e := range processes {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		name, err := os.Readlink("/proc/" + e.Name() + "/ns/mnt")
		if err != nil || seen[name] {
			continue // a kernel thread, an exited process, or a namespace that was already visited
		}
		mounts, err := ReadFile("/proc/" + e.Name() + "/mountinfo")
		if processExited(err) {
			continue
		}
		if err != nil {
			return err
		}
		seen[name] = true
		if !visit(namespace{pid, mounts}) {
			return nil
		}
	}
	return nil
}

// processExited reports whether err only means that a process has exited.
func processExited(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ESRCH) || errors.Is(err, unix.EINVAL)
}

// Inside reports whether another file system is mounted below a mount of device, in any mount
// namespace. A container can have such mounts without this process seeing them.
func Inside(device string) (found bool, err error) {
	err = eachNamespace(func(n namespace) bool {
		found = inside(n.mounts, device)
		return !found
	})
	return found, err
}

func inside(mounts []Mount, device string) bool {
	for _, m := range mounts {
		if m.Device != device {
			continue
		}
		for _, other := range mounts {
			if strings.HasPrefix(other.Point, strings.TrimSuffix(m.Point, "/")+"/") && other.Point != m.Point {
				return true
			}
		}
	}
	return false
}
