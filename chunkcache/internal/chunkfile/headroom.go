package chunkfile

import (
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache/internal/space"
	"github.com/tierfs/tierfs/internal/linux"
)

// maxHeadroom caps the space that the cache leaves free on its disk, which may also contain the
// broker's files. The headroom is a 32nd of the disk or maxHeadroom, whichever is less.
const maxHeadroom = 1 << 30

// maxInodeHeadroom does the same for inodes, of which the cache leaves an eighth. The share is larger
// because eviction frees no inodes, and the status warns when a tenth is left.
const maxInodeHeadroom = 1 << 16

// Usage returns the size of the disk, and how much more of it the cache may use.
func (d *Dir) Usage() (space.DiskUsage, error) {
	disk, err := linux.SpaceOf(d.fd)
	if err != nil {
		return space.DiskUsage{}, fmt.Errorf("check free space: %w", err)
	}
	return space.DiskUsage{
		Size: disk.Size, Free: disk.Available - min(maxHeadroom, disk.Size/32), IsKnown: true,
		FreeInodes: disk.FreeInodes - min(maxInodeHeadroom, disk.Inodes/8), CountsInodes: disk.Inodes > 0,
	}, nil
}

// checkSpace fails with ENOSPC if the cache may not use that many more bytes and inodes.
func (d *Dir) checkSpace(bytes, inodes int64) error {
	u, err := d.Usage()
	switch {
	case err != nil:
		return err
	case bytes > u.Free:
		return fmt.Errorf("%w for %d bytes: the cache may use only %d more", unix.ENOSPC, bytes, u.Free)
	case u.CountsInodes && inodes > u.FreeInodes:
		return fmt.Errorf("%w for %d inodes: the cache may use only %d more", unix.ENOSPC, inodes, u.FreeInodes)
	}
	return nil
}

// fileOverhead is the disk space that a new file may take beyond its size: the rest of its last
// block, and a block for each of the two directories above it.
const fileOverhead = 3 * BlockSize

// WithSpace calls write, which creates a file of the given size, if the disk keeps its headroom with
// that file and all others that are being written. Otherwise it fails with ENOSPC.
func (d *Dir) WithSpace(size int64, write func() error) error {
	size += fileOverhead
	defer d.toDisk.Add(-size)
	defer d.filesToDisk.Add(-1)
	inodes := 2*d.filesToDisk.Add(1) + 1 // with their directories
	if err := d.checkSpace(d.toDisk.Add(size), inodes); err != nil {
		return err
	}
	return write()
}
