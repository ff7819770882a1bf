package fs

import (
	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/tierfs/tierfs/internal/volume"
)

// When the broker moves a partition here or compacts evicted segments, its writes are throttled so
// that the disk does not fill up: see [volume.File.Pace]. With the write-back cache, the delay must
// happen before the kernel accepts the data. The kernel is therefore not allowed to cache the
// attributes of such a segment, which makes it send a GETATTR before each write(2).

// throttled reports whether writes to a file may be delayed, so that the kernel must send a GETATTR
// before each write(2).
func (f *fileSystem) throttled(n *node) bool {
	return f.writeback && n.file != nil && volume.Paced(n.file)
}

// throttle delays the GETATTR that precedes a write(2).
func (f *fileSystem) throttle(cancel <-chan struct{}, in *fuse.GetAttrIn, n *node) {
	req := f.requestOf(cancel, &in.InHeader)
	defer req.stop()
	n.file.Pace(req)
}
