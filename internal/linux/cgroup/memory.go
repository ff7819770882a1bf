// Package cgroup tracks the memory limit of this process, which its cgroup or an ancestor sets.
//
// The package supports cgroup v1 and v2, also in combination. It works in a container that sees
// only part of the hierarchy, by skipping missing directories. cgroup v1 also reports the limits of
// ancestors that the container cannot see; v2 does not.
package cgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/tierfs/tierfs/internal/linux/mountinfo"
)

// A MemoryLimit is the total memory that the processes of a cgroup may use, including the page
// cache.
type MemoryLimit struct {
	Bytes int64  // 0 means no limit
	File  string // the file that sets the limit
}

// ForCache returns how much of the limit is available to the page cache: the part that processes,
// locked memory and kernel structures do not use.
func (l MemoryLimit) ForCache() (int64, error) {
	dir := filepath.Dir(l.File)
	used, err := os.ReadFile(filepath.Join(dir, "memory.current"))
	if errors.Is(err, fs.ErrNotExist) {
		used, err = os.ReadFile(filepath.Join(dir, "memory.usage_in_bytes"))
	}
	if err != nil {
		return 0, err
	}
	left, err := strconv.ParseInt(strings.TrimSpace(string(used)), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("memory in use in %s: %w", dir, err)
	}
	left = l.Bytes - left
	stat, err := os.ReadFile(filepath.Join(dir, "memory.stat"))
	if err != nil {
		return 0, err
	}
	prefix := "" // of the lines that include descendant cgroups
	if strings.Contains(string(stat), "\ntotal_active_file ") {
		prefix = "total_"
	}
	for line := range strings.Lines(string(stat)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		if name == prefix+"active_file" || name == prefix+"inactive_file" {
			n, err := strconv.ParseInt(value, 10, 64)
			if err != nil {
				return 0, fmt.Errorf("%s/memory.stat: %w", dir, err)
			}
			left += n
		}
	}
	return left, nil
}

// lowest returns the lowest limit of the cgroups in groups, which has the format of
// /proc/self/cgroup.
func lowest(groups string, mounts []mountinfo.Mount) MemoryLimit {
	var found MemoryLimit
	for _, dir := range directories(groups, mounts) {
		for _, name := range [...]string{"memory.max", "memory.high", "memory.limit_in_bytes"} {
			found.lower(filepath.Join(dir, name), "")
		}
	}
	// Check memory.stat last, so that on a tie the file that sets the limit is reported.
	for _, dir := range directories(groups, mounts) {
		// Only version 1 has this line, and reading memory.stat is expensive.
		if _, err := os.Stat(filepath.Join(dir, "memory.limit_in_bytes")); err == nil {
			found.lower(filepath.Join(dir, "memory.stat"), "hierarchical_memory_limit ")
		}
	}
	return found
}

// directories returns the directories of the cgroups that can limit memory, and of their ancestors.
func directories(groups string, mounts []mountinfo.Mount) []string {
	var dirs []string
	for line := range strings.Lines(groups) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3) // hierarchy id, controllers, path
		if len(fields) < 3 {
			continue
		}
		kind := "cgroup2"
		if fields[0] != "0" {
			kind = "cgroup"
			if !slices.Contains(strings.Split(fields[1], ","), "memory") {
				continue
			}
		}
		for _, m := range mounts {
			if m.Type != kind {
				continue
			}
			relative := filepath.Clean("/" + fields[2]) // a cgroup outside the container's begins with "/.."
			for ; relative != "/"; relative = filepath.Dir(relative) {
				dirs = append(dirs, filepath.Join(m.Point, relative))
			}
			dirs = append(dirs, m.Point)
		}
	}
	return dirs
}

// unlimited is the threshold above which a value means no limit; cgroup v1 reports the maximum
// number of pages.
const unlimited = 1 << 60

// lower replaces l with the limit in file, if that limit is lower. The limit is on the line that
// begins with prefix. A file without a limit is ignored.
func (l *MemoryLimit) lower(file, prefix string) {
	text, err := os.ReadFile(file)
	if err != nil {
		return
	}
	for line := range strings.Lines(string(text)) {
		value, ok := strings.CutPrefix(strings.TrimSpace(line), prefix)
		if !ok {
			continue
		}
		// The value "max" fails to parse, and is ignored.
		if n, err := strconv.ParseInt(value, 10, 64); err == nil && n < unlimited && (l.Bytes == 0 || n < l.Bytes) {
			*l = MemoryLimit{n, file}
		}
	}
}
