package fs

import (
	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/tierfs/tierfs/internal/volume"
)

// A Guard protects files whose writes must not linger in the write-back cache. The kernel may not
// cache their attributes, so it sends a GETATTR before each write(2). That request tells the guard to
// flush the file, and it fails the write(2) if the mount is dead. The methods must not block.
type Guard interface {
	// Covers reports whether a file is protected. When that becomes true, the guard must invalidate
	// the file's attributes.
	Covers(f *volume.File) bool
	// Writing reports that a write to a protected file may follow.
	Writing(f *volume.File, inode uint64)
}

func (w *writebackCache) guarded(n *node) bool {
	return w.guard != nil && w.enabled && n.file != nil && w.guard.Covers(n.file)
}

// announceWrite tells the guard of a GETATTR that may precede a write(2).
func (w *writebackCache) announceWrite(in *fuse.GetAttrIn, n *node, inode uint64) {
	hasHandle := in.Flags()&fuse.FUSE_GETATTR_FH != 0
	if hasHandle && w.guarded(n) && w.handles.writes(in.Fh()) {
		w.guard.Writing(n.file, inode)
	}
}
