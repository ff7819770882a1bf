package bucketfs

import (
	"context"
	"errors"
	"maps"
	"path"
	"slices"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/zeebo/xxh3"
)

// node is an inode. It refers to no tree, so that the kernel's caches keep no old catalog in memory.
type node struct {
	fs.Inode
	bucket *fileSystem
	// ctx ends with the mount. The context of a request is not used: it ends at any signal to the
	// caller, and Go programs and JVMs get signals all the time.
	ctx  context.Context
	path string
	id   string // of a file's content
	attr fuse.Attr
}

var _ interface {
	fs.NodeGetattrer
	fs.NodeLookuper
	fs.NodeReaddirer
	fs.NodeOpener
	fs.NodeReader
	fs.NodeFsyncer
} = (*node)(nil)

func newNode(ctx context.Context, b *fileSystem, at string, e *entry) *node {
	n := &node{bucket: b, ctx: ctx, path: at, id: e.id}
	n.attr = fuse.Attr{Mode: syscall.S_IFREG | 0o444, Nlink: 1, Size: uint64(e.size), Blocks: uint64(e.size+511) / 512, Blksize: maxRead}
	modified := e.modified
	if e.children != nil {
		n.attr.Mode = syscall.S_IFDIR | 0o555
		modified = b.started
	}
	n.attr.SetTimes(&modified, &modified, &modified)
	return n
}

// identity returns the inode number and generation of the entry at a path.
func identity(at string, e *entry) fs.StableAttr {
	sum := xxh3.HashString128(at + "\x00" + e.id)
	id := fs.StableAttr{Mode: syscall.S_IFREG, Ino: sum.Lo>>1 | 2, Gen: sum.Hi} // 0, 1 and -1 are reserved
	if e.children != nil {
		id.Mode = syscall.S_IFDIR
	}
	return id
}

// errno reports an error of an operation on the path, and returns its error number.
func (n *node) errno(at string, err error) syscall.Errno {
	switch {
	case errors.Is(err, errReplaced):
		return syscall.ESTALE // the kernel looks the path up again, and repeats the call
	case n.ctx.Err() == nil:
		n.bucket.problems.fail(at, err)
	}
	return syscall.EIO
}

func (n *node) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Attr = n.attr
	return 0
}

func (n *node) Lookup(ctx context.Context, name string, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	at := path.Join(n.path, name)
	e, err := n.bucket.find(n.ctx, at)
	switch {
	case err != nil:
		return nil, n.errno(n.path, err)
	case e == nil:
		return nil, syscall.ENOENT
	}
	child := newNode(n.ctx, n.bucket, at, e)
	out.Attr = child.attr
	return n.NewInode(ctx, child, identity(at, e)), 0
}

func (n *node) Readdir(context.Context) (fs.DirStream, syscall.Errno) {
	var children map[string]*entry
	e, err := n.bucket.find(n.ctx, n.path)
	if e != nil {
		children, err = e.list(n.ctx)
	}
	switch {
	case err != nil:
		return nil, n.errno(n.path, err)
	case e == nil:
		return nil, syscall.ENOENT
	}
	all := []fuse.DirEntry{{Name: ".", Mode: syscall.S_IFDIR}, {Name: "..", Mode: syscall.S_IFDIR}}
	for _, name := range slices.Sorted(maps.Keys(children)) {
		id := identity(path.Join(n.path, name), children[name])
		all = append(all, fuse.DirEntry{Name: name, Mode: id.Mode, Ino: id.Ino})
	}
	return fs.NewListDirStream(all), 0
}

func (n *node) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	var read readFunc
	e, err := n.bucket.find(n.ctx, n.path)
	switch {
	case err != nil:
	case e == nil || e.id != n.id:
		err = errReplaced
	default:
		read, err = e.open(n.ctx)
	}
	if err != nil {
		return nil, 0, n.errno(n.path, err)
	}
	return read, fuse.FOPEN_KEEP_CACHE, 0
}

func (n *node) Read(_ context.Context, f fs.FileHandle, p []byte, off int64) (fuse.ReadResult, syscall.Errno) {
	if p = p[:max(0, min(int64(len(p)), int64(n.attr.Size)-off))]; len(p) > 0 {
		if err := f.(readFunc)(n.ctx, p, off); err != nil {
			return nil, n.errno(n.path, err)
		}
	}
	return fuse.ReadResultData(p), 0
}

// Fsync succeeds, because Kafka's tools also sync the files that they have only read.
func (n *node) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno { return 0 }
