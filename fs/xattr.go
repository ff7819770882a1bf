package fs

import (
	"bytes"
	"strings"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/fusedev"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics"
)

// GetXAttr reads an extended attribute of the backing inode. If dest is empty, it returns the size
// of the value.
func (f *fileSystem) GetXAttr(_ <-chan struct{}, in *fuse.InHeader, attr string, dest []byte) (uint32, fuse.Status) {
	defer f.recordRequest(metrics.OpGetXAttr, time.Now())
	n, l, code := f.forXAttr(in.NodeId)
	if !code.Ok() {
		return 0, code
	}
	defer l.release()
	if f.hiddenXAttr(n, attr) {
		return 0, fuse.ENOTSUP
	}
	var size int
	var err error
	if strings.HasPrefix(attr, aclPrefix) {
		size, err = f.getACL(n, l.fd, attr, dest)
	} else {
		size, err = unix.Getxattr(procPath(l.fd), attr, dest)
	}
	if err != nil {
		return 0, f.status("getxattr", n, err)
	}
	return uint32(size), fuse.OK
}

// ListXAttr lists the names of the extended attributes. With an empty dest it returns the size of
// the list.
func (f *fileSystem) ListXAttr(_ <-chan struct{}, in *fuse.InHeader, dest []byte) (uint32, fuse.Status) {
	defer f.recordRequest(metrics.OpListXAttr, time.Now())
	n, l, code := f.forXAttr(in.NodeId)
	if !code.Ok() {
		return 0, code
	}
	defer l.release()
	list, err := f.listXAttr(n, l.fd)
	if err != nil {
		return 0, f.status("listxattr", n, err)
	}
	if len(dest) > 0 && len(list) > len(dest) {
		return uint32(len(list)), fuse.ERANGE
	}
	copy(dest, list)
	return uint32(len(list)), fuse.OK
}

// listXAttr returns the names that the mount shows, each followed by a zero byte.
func (f *fileSystem) listXAttr(n *node, fd int) ([]byte, error) {
	size, err := unix.Listxattr(procPath(fd), nil)
	for err == nil && size > 0 {
		list := make([]byte, size)
		if size, err = unix.Listxattr(procPath(fd), list); err == nil {
			return f.visibleXAttrs(n, list[:size]), nil
		}
		if err == unix.ERANGE { // the list has grown
			size, err = unix.Listxattr(procPath(fd), nil)
		}
	}
	return nil, err
}

func (f *fileSystem) visibleXAttrs(n *node, list []byte) []byte {
	var visible []byte
	for name := range bytes.SplitAfterSeq(list, []byte{0}) {
		if !f.hiddenXAttr(n, string(name)) {
			visible = append(visible, name...)
		}
	}
	return visible
}

// SetXAttr sets an extended attribute of the backing inode.
func (f *fileSystem) SetXAttr(cancel <-chan struct{}, in *fuse.SetXAttrIn, attr string, data []byte) fuse.Status {
	defer f.recordRequest(metrics.OpSetXAttr, time.Now())
	return f.changeXAttr("setxattr", cancel, &in.InHeader, attr, func(n *node, fd int) error {
		if strings.HasPrefix(attr, aclPrefix) {
			clearSetgid := f.xattrFlags && in.SetXAttrFlags&fuse.SETXATTR_ACL_KILL_SGID != 0
			return f.setACL(n, fd, attr, data, int(in.Flags), clearSetgid)
		}
		path := procPath(fd)
		err := unix.Setxattr(path, attr, data, int(in.Flags))
		if alreadyExists(&in.InHeader, err) && hasXAttr(path, attr, data) {
			return nil
		}
		return err
	})
}

// RemoveXAttr removes an extended attribute of the backing inode.
func (f *fileSystem) RemoveXAttr(cancel <-chan struct{}, in *fuse.InHeader, attr string) fuse.Status {
	defer f.recordRequest(metrics.OpRemoveXAttr, time.Now())
	return f.changeXAttr("removexattr", cancel, in, attr, func(_ *node, fd int) error {
		err := unix.Removexattr(procPath(fd), attr)
		if fusedev.IsReplayed(in.Unique) && err == unix.ENODATA {
			return nil
		}
		return err
	})
}

// hasXAttr reports whether an extended attribute has the value data.
func hasXAttr(path, attr string, data []byte) bool {
	got := make([]byte, len(data)+1)
	n, err := unix.Getxattr(path, attr, got)
	return err == nil && bytes.Equal(got[:n], data)
}

func (f *fileSystem) changeXAttr(op string, cancel <-chan struct{}, in *fuse.InHeader, attr string, do func(n *node, fd int) error) fuse.Status {
	n, l, code := f.forXAttr(in.NodeId)
	if !code.Ok() {
		return code
	}
	defer l.release()
	if f.hiddenXAttr(n, attr) {
		return fuse.ENOTSUP
	}

	done := func() {}
	if n.file != nil {
		req := f.conn.requestOf(cancel, in)
		defer req.stop()
		var err error
		done, err = n.file.Mutate(req, volume.Mutation{Kind: volume.Attr})
		if err != nil {
			return f.status(op, n, err)
		}
	}
	err := do(n, l.fd)
	done()
	if err != nil {
		return f.status(op, n, err)
	}

	if strings.HasPrefix(attr, xfsACLPrefix) {
		f.refreshAttributes(n) // the kernel has cached this ACL under its other name
	}
	f.ctimeChanged(in.Pid, n)
	return fuse.OK
}

func (f *fileSystem) forXAttr(id uint64) (*node, borrowed, fuse.Status) {
	n := f.node(id)
	if n == nil {
		return nil, borrowed{}, fuse.Status(unix.ESTALE)
	}
	l, err := f.handles.descriptor(n, unix.O_PATH|unix.O_NOFOLLOW)
	return n, l, f.status("xattr", n, err)
}
