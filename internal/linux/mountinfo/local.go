package mountinfo

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// isLocal reports whether a file system is known to respond without a server.
func (m Mount) isLocal() bool {
	return slices.Contains([]string{"ext2", "ext3", "ext4", "xfs", "btrfs", "zfs", "f2fs", "tmpfs", "overlay"}, m.Type)
}

// ResolveLocal resolves the symlinks in an absolute path, which need not exist, up to the first file
// system that may hang. The rest of the path stays as it is.
//
// A timeout would not do. A lookup that hangs blocks every later lookup of the same name
// uninterruptibly, so one that a supervisor has abandoned would keep its daemon from exiting.
func ResolveLocal(mounts []Mount, path string) string {
	at, rest := "/", strings.Split(path, "/")
	for links := 0; len(rest) > 0 && links < maxLinks; {
		at, rest = filepath.Join(at, rest[0]), rest[1:]
		on := stack(mounts, at)
		if at != "/" && len(on) > 0 && !on[len(on)-1].isLocal() {
			break
		}

		target, err := os.Readlink(at)
		if err != nil { // not a symlink, or missing
			continue
		}
		links++
		at = filepath.Dir(at)
		if filepath.IsAbs(target) {
			at = "/"
		}
		rest = append(strings.Split(target, "/"), rest...)
	}
	return filepath.Join(at, filepath.Join(rest...))
}
