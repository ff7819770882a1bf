package child

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
)

// MemoryGroup is a cgroup with a memory limit.
type MemoryGroup struct {
	Dir   string
	Limit string // the file with the limit
}

// NewMemoryGroup creates a group of cgroup v1 or v2, with a limit in bytes. The caller removes its
// directory after the last process has ended.
func NewMemoryGroup(limit int) (MemoryGroup, error) {
	var failures error
	for _, file := range []string{"/sys/fs/cgroup/memory/memory.limit_in_bytes", "/sys/fs/cgroup/memory.max"} {
		dir, err := os.MkdirTemp(filepath.Dir(file), "tierfs-test-")
		if err != nil {
			failures = errors.Join(failures, err)
			continue
		}

		g := MemoryGroup{dir, filepath.Join(dir, filepath.Base(file))}
		err = os.WriteFile(g.Limit, []byte(strconv.Itoa(limit)), 0)
		if err == nil {
			return g, nil
		}
		failures = errors.Join(failures, err, os.Remove(dir))
	}
	return MemoryGroup{}, fmt.Errorf("cannot create a cgroup with a memory limit: %w", failures)
}

// Command returns a command that runs in the group.
func (g MemoryGroup) Command(args ...string) *exec.Cmd {
	const script = `echo $$ >"$0/cgroup.procs" && exec "$@"`
	return exec.Command("/bin/sh", append([]string{"-c", script, g.Dir}, args...)...)
}
