package mountinfo

import (
	"slices"
	"strings"
)

// A Copy is another mount of the same file system, as seen by some process.
type Copy struct {
	PID   int // a process that sees the mount; 0 for this process
	Point string
}

// RemainingCopy returns a copy of m that would remain after umount(2) of m: a bind mount, or a mount in
// another process's mount namespace. Users of that copy would continue to use the file system,
// while all other processes would see the directory under the mount point. Left ignores copies that
// the kernel unmounts along with m through mount propagation (see mount_namespaces(7)), such as
// those in the namespaces of most services.
func RemainingCopy(m Mount) (Copy, bool, error) {
	var namespaces []namespace
	err := eachNamespace(func(n namespace) bool {
		namespaces = append(namespaces, n)
		return true
	})
	if err != nil {
		return Copy{}, false, err
	}
	c, found := remainingCopy(namespaces, m)
	return c, found, nil
}

// remainingCopy implements RemainingCopy for the given namespaces, of which the first contains m.
// Mount ids are unique across all namespaces.
func remainingCopy(namespaces []namespace, m Mount) (Copy, bool) {
	parent, ok := namespaces[0].find(m.parent)
	groups := receivers(namespaces, parent.shared)
	at := parent.inside(m.Point)
	for _, n := range namespaces {
		for _, c := range n.mounts {
			if c.Device != m.Device || c.id == m.id {
				continue
			}
			on, known := n.find(c.parent)
			propagates := ok && known && (groups[on.shared] || groups[on.master])
			unmountedToo := propagates && on.Device == parent.Device && on.inside(c.Point) == at
			if !unmountedToo {
				return Copy{n.pid, c.Point}, true
			}
		}
	}
	return Copy{}, false
}

// receivers returns the peer groups to which mount and unmount events in group propagate, including
// group itself.
func receivers(namespaces []namespace, group string) map[string]bool {
	groups := map[string]bool{}
	if group == "" {
		return groups
	}
	groups[group] = true
	for before := 0; before < len(groups); {
		before = len(groups)
		for _, n := range namespaces {
			for _, m := range n.mounts {
				if m.shared != "" && groups[m.master] {
					groups[m.shared] = true
				}
			}
		}
	}
	return groups
}

// inside converts the path of a directory in the mount to a path from the root of the mounted file
// system.
func (m Mount) inside(dir string) string {
	return strings.TrimSuffix(m.Root, "/") + "/" + strings.TrimPrefix(strings.TrimPrefix(dir, m.Point), "/")
}

// A namespace lists the mounts of one mount namespace.
type namespace struct {
	pid    int // a process in the namespace; 0 for this process
	mounts []Mount
}

// find returns the mount with the given id.
func (n namespace) find(id int) (Mount, bool) {
	i := slices.IndexFunc(n.mounts, func(m Mount) bool { return m.id == id })
	if i < 0 {
		return Mount{}, false
	}
	return n.mounts[i], true
}
