// Package mountinfo finds mounts in the kernel's table, /proc/self/mountinfo. So
// nobody has to touch a mount to learn of it: a dead one does not answer, and a
// daemon must not wait for its own.
//
// It promises:
//   - Nothing is looked up in the mount whose mount point a path names, only in
//     the directories above it.
//   - Of several mounts on one point, the one on top is found.
//
// A line of the table (proc_pid_mountinfo(5)), fields separated by blanks:
//
//	id, parent, major:minor, root, mount point, options, any number of optional
//	fields, "-", type, source, options of the super block
//
// Blanks and backslashes inside a field are written as octal escapes ("\040").
//
// All functions may be called in parallel.
package mountinfo

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
)

// FSType is the type of a tierfs mount.
const FSType = "fuse.tierfs"

// Mount is one line of the table.
type Mount struct {
	Device string // "0:57"
	Point  string // mount point
	Type   string // file system type
	Source string // mount source: of a tierfs mount, the volume id

	id, parent string // numbers of this mount and of the one in which its point is
	root       string // the directory of the file system that is mounted
	shared     string // its peer group: what is mounted in one of them is mounted in all; "": none
	master     string // the peer group from which it receives mounts without passing on its own; "": none
}

// IsSubdirectory reports whether m is a bind mount of only a part of its file system.
func (m Mount) IsSubdirectory() bool { return m.root != "/" }

// Mounts reads the mounts that this process sees, in the kernel's order: of
// several on one point the last is on top.
func Mounts() ([]Mount, error) { return of("self") }

// of reads the mounts that a process sees.
func of(process string) ([]Mount, error) {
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
