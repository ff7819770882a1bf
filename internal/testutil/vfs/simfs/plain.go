package simfs

import (
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume"
)

// plain is the namespace outside of the mounts. Its entries have no [volume.File].
type plain struct{}

func (plain) Lookup(d volume.Dir, name string) (e volume.Entry, _ error) {
	err := unix.Fstatat(d.FD, name, &e.Stat, unix.AT_SYMLINK_NOFOLLOW)
	return e, err
}

func (plain) Create(d volume.Dir, name string, flags int, mode uint32) (int, volume.Entry, error) {
	fd, err := unix.Openat(d.FD, name, flags|unix.O_CREAT|unix.O_EXCL, mode)
	return fd, volume.Entry{}, err
}

func (plain) List(d volume.Dir) (entries []volume.ListEntry, _ error) {
	names, err := linux.Names(d.FD)
	for _, name := range names {
		entries = append(entries, volume.ListEntry{Name: name})
	}
	return entries, err
}

func (plain) Rename(from volume.Dir, oldName string, to volume.Dir, newName string, _ uint32) error {
	return unix.Renameat(from.FD, oldName, to.FD, newName)
}

func (plain) Unlink(d volume.Dir, name string) error { return unix.Unlinkat(d.FD, name, 0) }

func (plain) Rmdir(d volume.Dir, name string) error {
	return unix.Unlinkat(d.FD, name, unix.AT_REMOVEDIR)
}

func (plain) Reserves(volume.Dir, string) bool { return false }
