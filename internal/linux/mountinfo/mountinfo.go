// Package mountinfo finds mounts in the kernel's mount table, /proc/self/mountinfo. Callers can
// thus inspect a mount without accessing it, which matters because a dead mount does not respond
// and a daemon must not wait for its own mount.
//
// The package guarantees:
//   - If a path is a mount point, lookups happen only in its ancestors, never in the mount.
//   - If several mounts share a mount point, the topmost mount is found.
//
// All functions are safe for concurrent use.
package mountinfo

import (
	"fmt"
	"io"
	"os"
	"strings"

	moby "github.com/moby/sys/mountinfo"
)

// FSType is the file system type of a tierfs mount.
const FSType = "fuse.tierfs"

// Mount is one line of the mount table.
type Mount struct {
	Device  string // "0:57"
	Point   string // mount point
	Type    string // file system type
	Source  string // mount source; for a tierfs mount, the volume id
	Root    string // the mounted directory within the file system
	Options string // the options of the file system, separated by commas

	id, parent int    // ids of this mount and of its parent mount
	shared     string // the peer group with which the mount shares events, if any
	master     string // the peer group from which the mount only receives events, if any
}

// IsSubdirectory reports whether m is a bind mount of a subdirectory of its file system.
func (m Mount) IsSubdirectory() bool { return m.Root != "/" }

// HasOption reports whether the file system has an option, with or without a value.
func (m Mount) HasOption(name string) bool {
	options := "," + m.Options + ","
	return strings.Contains(options, ","+name+",") || strings.Contains(options, ","+name+"=")
}

// Shared reports whether mounts below m propagate to other mounts of its peer group.
func (m Mount) Shared() bool { return m.shared != "" }

// Mounts returns the mounts that this process sees, in the kernel's order: of several mounts at one
// mount point, the last is topmost.
func Mounts() ([]Mount, error) { return ReadFile("/proc/self/mountinfo") }

// ReadFile returns the mounts in a mount table, such as that of another process.
func ReadFile(name string) ([]Mount, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, fmt.Errorf("list of mounts: %w", err)
	}
	defer f.Close()
	return Parse(f)
}

// Parse returns the mounts in the text of a mount table.
func Parse(table io.Reader) ([]Mount, error) {
	// This function only parses. The library's Mounted would access the mount point.
	infos, err := moby.GetMountsFromReader(table, nil)
	if err != nil {
		return nil, fmt.Errorf("list of mounts: %w", err)
	}

	var mounts []Mount
	for _, info := range infos {
		m := Mount{
			Device:  fmt.Sprintf("%d:%d", info.Major, info.Minor),
			Point:   info.Mountpoint,
			Type:    info.FSType,
			Source:  info.Source,
			Root:    info.Root,
			Options: info.VFSOptions,
			id:      info.ID,
			parent:  info.Parent,
		}
		for field := range strings.FieldsSeq(info.Optional) {
			tag, group, _ := strings.Cut(field, ":")
			switch tag {
			case "shared":
				m.shared = group
			case "master":
				m.master = group
			}
		}
		mounts = append(mounts, m)
	}
	return mounts, nil
}
