package daemon

import (
	"path/filepath"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs"
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
)

// rootAccess knows who can list the mount's root, without a request to the mount or its disk.
type rootAccess struct {
	root atomic.Pointer[mountRoot] // nil before the mount
}

type mountRoot struct {
	path string
	backing.RootAttr
}

// mayList reports whether the mode bits let a user reach the mount point and list it.
func (a *rootAccess) mayList(user linux.Peer) bool {
	root := a.root.Load()
	if root == nil || !user.May(unix.R_OK|unix.X_OK, root.Mode, root.UID, root.GID) {
		return false
	}

	for dir := root.path; dir != filepath.Dir(dir); {
		dir = filepath.Dir(dir)
		var st unix.Stat_t
		if unix.Stat(dir, &st) != nil || !user.May(unix.X_OK, st.Mode, st.Uid, st.Gid) {
			return false
		}
	}
	return true
}

// setRootAttr saves the result of a chmod or chown of the mount's root.
func (d *daemon) setRootAttr(a fs.RootAttr) error {
	err := d.volume.Disk.SetRootAttr(backing.RootAttr(a))
	if err == nil {
		d.access.root.Store(&mountRoot{d.cfg.Mount.Mountpoint, backing.RootAttr(a)})
	}
	return err
}
