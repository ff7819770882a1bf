package volume

import (
	"errors"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux"
)

// CheckReadable fails with [linux.ErrPrivate] if neither the owner of the partition's directory nor the
// broker's user could read an open file of it. Such a file must not be uploaded.
func (p *Partition) CheckReadable(fd int, name string) error {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil || st.Mode&0o444 == 0o444 {
		return linux.PathError("stat", name, err)
	}

	// No file shows which user another program runs as, so only root's files count as private. The layout
	// must be the configured one, because the names in the directory decide a detected one.
	if p.table.layout == layout.Generic && st.Uid != 0 {
		return nil
	}

	dir, err := p.table.disk.OpenDir(p.dir)
	switch {
	case errors.Is(err, unix.ESTALE): // the directory was removed, but the backup may still need the file
		dir = p.table.disk.Root
	case err != nil:
		return err
	default:
		defer unix.Close(dir)
	}

	owner, err := backing.OwnerOf(dir)
	if err != nil {
		return err
	}
	return owner.Check(fd, name)
}
