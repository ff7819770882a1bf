// Package mountinfo finds mounts in the kernel's mount table, /proc/self/mountinfo. Callers can
// thus inspect a mount without accessing it, which matters because a dead mount does not respond
// and a daemon must not wait for its own mount.
//
// The package guarantees:
//   - If a path is a mount point, lookups happen only in its ancestors, never in the mount.
//   - If several mounts share a mount point, the topmost mount is found.
//
// A line of the table has these space-separated fields (see proc_pid_mountinfo(5)):
//
//	id, parent, major:minor, root, mount point, options, any number of optional
//	fields, "-", type, source, superblock options
//
// Spaces and backslashes inside a field are written as octal escapes ("\040").
//
// All functions are safe for concurrent use.
package mountinfo

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
)

// FSType is the file system type of a tierfs mount.
const FSType = "fuse.tierfs"

// Mount is one line of the mount table.
type Mount struct {
	Device string // "0:57"
	Point  string // mount point
	Type   string // file system type
	Source string // mount source; for a tierfs mount, the volume id

	id, parent string // ids of this mount and of its parent mount
	root       string // the mounted directory within the file system
	shared     string // the peer group with which the mount shares events, if any
	master     string // the peer group from which the mount only receives events, if any
}

// IsSubdirectory reports whether m is a bind mount of a subdirectory of its file system.
func (m Mount) IsSubdirectory() bool { return m.root != "/" }

// Shared reports whether mounts below m propagate to other mounts of its peer group.
func (m Mount) Shared() bool { return m.shared != "" }

// Mounts returns the mounts that this process sees, in the kernel's order: of several mounts at one
// mount point, the last is topmost.
func Mounts() ([]Mount, error) { return mountsOf("self") }

// mountsOf returns the mounts that a process sees.
func mountsOf(process string) ([]Mount, error) {
	f, err := os.Open("/proc/" + process + "/mountinfo")
	if err != nil {
		return nil, fmt.Errorf("list of mounts: %w", err)
	}
	defer f.Close()
	return parse(f)
}

func parse(r io.Reader) ([]Mount, error) {
	var mounts []Mount
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		left, right, ok := strings.Cut(lines.Text(), " - ")
		fields, rest := strings.Fields(left), strings.Fields(right)
		if !ok || len(fields) < 6 || len(rest) < 2 {
			continue
		}
		m := Mount{
			Device: fields[2],
			Point:  unescape(fields[4]),
			Type:   rest[0],
			Source: unescape(rest[1]),
			id:     fields[0],
			parent: fields[1],
			root:   unescape(fields[3]),
		}
		for _, option := range fields[6:] {
			switch tag, group, _ := strings.Cut(option, ":"); tag {
			case "shared":
				m.shared = group
			case "master":
				m.master = group
			}
		}
		mounts = append(mounts, m)
	}
	if err := lines.Err(); err != nil {
		return nil, fmt.Errorf("list of mounts: %w", err)
	}
	return mounts, nil
}

// unescape replaces the octal escapes in a field.
func unescape(s string) string {
	if !strings.Contains(s, `\`) {
		return s
	}
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		if s[i] == '\\' && i+3 < len(s) {
			if c, err := strconv.ParseUint(s[i+1:i+4], 8, 8); err == nil {
				b.WriteByte(byte(c))
				i += 3
				continue
			}
		}
		b.WriteByte(s[i])
	}
	return b.String()
}
