package simfs

import (
	"errors"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/testutil/vfs"
	"github.com/tierfs/tierfs/internal/volume"
)

// The functions of this file resolve paths. Their callers hold Machine.mu.

// maxSymlinks is the kernel's limit for one path.
const maxSymlinks = 40

// directory is an open directory.
type directory struct {
	volume.Dir
	path  string
	info  vfs.Info
	mount *mount // nil outside of the mounts
}

// namespace has the methods of [volume.Namespace] that a plain directory has too.
type namespace interface {
	Lookup(d volume.Dir, name string) (volume.Entry, error)
	Create(d volume.Dir, name string, flags int, mode uint32) (int, volume.Entry, error)
	List(d volume.Dir) ([]volume.ListEntry, error)
	Rename(from volume.Dir, oldName string, to volume.Dir, newName string, flags uint32) error
	Unlink(d volume.Dir, name string) error
	Rmdir(d volume.Dir, name string) error
	Reserves(d volume.Dir, name string) bool
}

func (d *directory) names() namespace {
	if d.mount == nil {
		return plain{}
	}
	return d.mount.volume.Namespace
}

// forgetDirs closes all directories. It follows each change of a directory's name or attributes.
func (m *Machine) forgetDirs() {
	for _, d := range m.dirs {
		_ = unix.Close(d.FD) // nothing was written
	}
	clear(m.dirs)
}

// entry is a name in a directory, which need not exist. The caller must release it.
type entry struct {
	dir  *directory
	name string
	volume.Entry
	exists  bool
	covered *mount // set if the entry is a mount point
}

func (e entry) path() string   { return filepath.Join(e.dir.path, e.name) }
func (e entry) info() vfs.Info { return vfs.InfoOf(&e.Stat) }

func (e entry) release() {
	if e.File != nil {
		e.File.Release()
	}
}

// resolve returns the entry of a path. If follow is set, it is no symlink.
func (p *process) resolve(path string, follow bool) (entry, error) {
	for range maxSymlinks {
		e, err := p.lookUp(path)
		if err != nil || !follow || !e.info().IsSymlink() {
			return e, err
		}

		path, err = e.readlink()
		if err != nil {
			return entry{}, err
		}
		if !filepath.IsAbs(path) {
			path = filepath.Join(e.dir.path, path)
		}
	}
	return entry{}, unix.ELOOP
}

func (p *process) lookUp(path string) (entry, error) {
	dir, err := p.openDir(filepath.Dir(path))
	if err != nil {
		return entry{}, err
	}
	if err := p.may(unix.X_OK, dir.info); err != nil {
		return entry{}, err
	}

	e := entry{dir: dir, name: filepath.Base(path)}
	e.Entry, err = dir.names().Lookup(dir.Dir, e.name)
	if errors.Is(err, unix.ENOENT) {
		return e, nil
	}
	e.exists = err == nil

	// The root of a mount has other attributes than the backing directory.
	e.covered = p.mounts[e.path()]
	if e.covered == nil || err != nil {
		return e, err
	}
	a, err := e.covered.volume.Disk.RootAttr()
	e.Stat.Mode, e.Stat.Uid, e.Stat.Gid = unix.S_IFDIR|a.Mode, a.UID, a.GID
	return e, err
}

func (e entry) readlink() (string, error) {
	target := make([]byte, unix.PathMax)
	n, err := unix.Readlinkat(e.dir.FD, e.name, target)
	return string(target[:max(n, 0)]), err
}

// openDir returns the directory at a path, and follows all symlinks.
func (p *process) openDir(path string) (*directory, error) {
	if d := p.dirs[path]; d != nil {
		return d, p.mayReach(d)
	}
	if !strings.HasPrefix(path, p.root+"/") {
		return p.keepOpen(&directory{path: path, info: vfs.Info{Mode: 0o755}})
	}

	e, err := p.resolve(path, true)
	if err != nil {
		return nil, err
	}
	defer e.release()
	switch {
	case !e.exists:
		return nil, unix.ENOENT
	case !e.info().IsDir():
		return nil, unix.ENOTDIR
	case p.dirs[e.path()] != nil:
		return p.dirs[e.path()], nil
	case e.covered != nil:
		return p.keepOpen(&directory{path: e.path(), info: e.info(), mount: e.covered})
	}
	return p.keepOpen(&directory{path: e.path(), info: e.info(), mount: e.dir.mount})
}

func (m *Machine) keepOpen(d *directory) (_ *directory, err error) {
	d.FD, err = unix.Open(d.path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	m.dirs[d.path] = d
	d.Handle, err = linux.HandleAt(d.FD, "")
	return d, err
}

// mayReach checks the permission to search the ancestors of an open directory, which are open too.
func (p *process) mayReach(d *directory) error {
	if !strings.HasPrefix(d.path, p.root+"/") {
		return nil
	}
	parent := p.dirs[filepath.Dir(d.path)]
	return errors.Join(p.may(unix.X_OK, parent.info), p.mayReach(parent))
}

// may checks an access, such as unix.W_OK, against the mode bits.
func (p *process) may(access uint32, info vfs.Info) error {
	granted := uint32(info.Mode)
	switch {
	case info.Owner.UID == p.User.UID:
		granted >>= 6
	case info.Owner.GID == p.User.GID:
		granted >>= 3
	}
	if p.Privileged || granted&access == access {
		return nil
	}
	return unix.EACCES
}
