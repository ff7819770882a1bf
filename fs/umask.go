package fs

import (
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// umaskFS wraps the fileSystem that is served to the kernel. If the kernel sends umasks instead of
// applying them, umaskFS applies the umask to the mode of each request that creates an inode.
type umaskFS struct{ *fileSystem }

// modeIn returns the mode for an inode that is created in a directory. A default ACL on the
// directory replaces the umask. The backing file system then gives the new inode that ACL, limited
// by the mode.
func (m umaskFS) modeIn(directory uint64, mode, umask uint32) uint32 {
	if !m.acls {
		return mode // the kernel has applied the umask
	}
	if allowed, ok := m.allowedIn(directory); ok {
		return mode &^ (0o777 &^ allowed)
	}
	return mode &^ umask
}

// allowedIn returns the permission bits of a directory's default ACL, if it has one.
func (m umaskFS) allowedIn(directory uint64) (mode uint32, ok bool) {
	n := m.inodes.get(directory)
	if n == nil || !n.isDir() {
		return 0, false
	}
	l, err := m.handles.descriptor(n, unix.O_PATH|unix.O_DIRECTORY)
	if err != nil {
		return 0, false
	}
	defer l.release()
	acl, err := readXAttr(l.fd, aclDefault)
	if err != nil || len(acl) == 0 {
		return 0, false
	}
	mode, _, err = aclMode(acl)
	return mode, err == nil
}

// readXAttr returns the value of an extended attribute.
func readXAttr(fd int, attr string) ([]byte, error) {
	for {
		size, err := unix.Getxattr(procPath(fd), attr, nil)
		if err != nil || size == 0 {
			return nil, err
		}
		value := make([]byte, size)
		// ERANGE means that the value has grown
		if size, err = unix.Getxattr(procPath(fd), attr, value); err != unix.ERANGE {
			return value[:max(size, 0)], err
		}
	}
}

// Create creates and opens a regular file.
func (m umaskFS) Create(cancel <-chan struct{}, in *fuse.CreateIn, name string, out *fuse.CreateOut) fuse.Status {
	in.Mode = m.modeIn(in.NodeId, in.Mode, in.Umask)
	return m.fileSystem.Create(cancel, in, name, out)
}

// Tmpfile creates and opens an unnamed regular file.
func (m umaskFS) Tmpfile(cancel <-chan struct{}, in *fuse.CreateIn, out *fuse.CreateOut) fuse.Status {
	in.Mode = m.modeIn(in.NodeId, in.Mode, in.Umask)
	return m.fileSystem.Tmpfile(cancel, in, out)
}

// Mkdir creates a directory.
func (m umaskFS) Mkdir(cancel <-chan struct{}, in *fuse.MkdirIn, name string, out *fuse.EntryOut) fuse.Status {
	in.Mode = m.modeIn(in.NodeId, in.Mode, in.Umask)
	return m.fileSystem.Mkdir(cancel, in, name, out)
}

// Mknod creates a file of any type.
func (m umaskFS) Mknod(cancel <-chan struct{}, in *fuse.MknodIn, name string, out *fuse.EntryOut) fuse.Status {
	in.Mode = m.modeIn(in.NodeId, in.Mode, in.Umask)
	return m.fileSystem.Mknod(cancel, in, name, out)
}
