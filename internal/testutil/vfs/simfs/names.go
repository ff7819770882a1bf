package simfs

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/testutil/vfs"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/seed"
)

// process implements [vfs.FS].
type process struct {
	*Machine
	Process
}

// A call describes a system call on a path.
type call struct {
	name    string
	follows bool // a symlink in the last element
	creates bool // the path need not exist
	changes bool
}

// at resolves a path, and does a call with its entry.
func (p *process) at(c call, path string, do func(entry) error) error {
	if c.changes {
		defer p.pause()
	}
	p.mu.Lock()
	defer p.mu.Unlock()

	e, err := p.resolve(path, c.follows)
	defer e.release()
	if err == nil && !e.exists && !c.creates {
		err = unix.ENOENT
	}
	if err == nil {
		err = do(e)
	}
	return pathError(c.name, path, err)
}

// pathError blames the caller's path, whatever file of tierfs the error names.
func pathError(op, path string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: op, Path: path, Err: err}
}

func (p *process) pause() {
	if p.Pace > 0 {
		time.Sleep(p.Pace)
	}
}

func (p *process) Stat(path string) (vfs.Info, error) {
	return p.stat(call{name: "stat", follows: true}, path)
}

func (p *process) Lstat(path string) (vfs.Info, error) { return p.stat(call{name: "stat"}, path) }

func (p *process) stat(c call, path string) (info vfs.Info, _ error) {
	err := p.at(c, path, func(e entry) error {
		info = e.info()
		return nil
	})
	return info, err
}

func (p *process) Names(dir string) (names []string, _ error) {
	err := p.at(call{name: "open", follows: true}, dir, func(e entry) error {
		d, err := p.openDir(e.path())
		if err := errors.Join(err, p.may(unix.R_OK, e.info())); err != nil {
			return err
		}
		entries, err := d.names().List(d.Dir)
		for _, e := range entries {
			names = append(names, e.Name)
		}
		return err
	})
	names = slices.DeleteFunc(names, func(name string) bool { return name == "." || name == ".." })
	slices.Sort(names)
	return names, err
}

// SyncDir only opens the directory, because no simulation cuts the power.
func (p *process) SyncDir(dir string) error {
	return p.at(call{name: "open", follows: true}, dir, func(e entry) error { return p.may(unix.R_OK, e.info()) })
}

func (p *process) Readlink(path string) (target string, err error) {
	err = p.at(call{name: "readlink"}, path, func(e entry) error {
		target, err = e.readlink()
		return err
	})
	return target, err
}

// mayCreate returns why a new file cannot get the name of an entry, or nil.
func (p *process) mayCreate(e entry) error {
	switch {
	case e.exists:
		return unix.EEXIST
	case e.dir.names().Reserves(e.dir.Dir, e.name):
		return unix.EPERM
	}
	return p.may(unix.W_OK, e.dir.info)
}

// make creates an entry that is no regular file.
func (p *process) make(op, path string, create func(entry) error) error {
	return p.at(call{name: op, creates: true, changes: true}, path, func(e entry) error {
		if err := p.mayCreate(e); err != nil {
			return err
		}
		if err := create(e); err != nil {
			return err
		}
		return unix.Fchownat(e.dir.FD, e.name, p.User.UID, p.User.GID, unix.AT_SYMLINK_NOFOLLOW)
	})
}

func (p *process) Mkdir(path string) error {
	return p.make("mkdir", path, func(e entry) error {
		if err := unix.Mkdirat(e.dir.FD, e.name, 0o755); err != nil {
			return err
		}
		m := p.mounts[e.dir.path]
		if m == nil || m.seeder == nil {
			return nil
		}
		h, err := linux.HandleAt(e.dir.FD, e.name)
		m.seeder.Created(seed.Entry{Name: e.name, Handle: h}, 0)
		return err
	})
}

func (p *process) Symlink(target, path string) error {
	return p.make("symlink", path, func(e entry) error { return unix.Symlinkat(target, e.dir.FD, e.name) })
}

// between does a call on two paths of one file system.
func (p *process) between(op, from, to string, do func(from, to entry) error) error {
	err := p.at(call{name: op, changes: true}, from, func(old entry) error {
		e, err := p.resolve(to, false)
		defer e.release()
		switch {
		case err != nil:
			return err
		case e.dir.mount != old.dir.mount:
			return unix.EXDEV
		}
		return do(old, e)
	})
	if e, failed := errors.AsType[*fs.PathError](err); failed {
		return &os.LinkError{Op: op, Old: from, New: to, Err: e.Err}
	}
	return nil
}

func (p *process) Link(from, to string) error {
	return p.between("link", from, to, func(from, to entry) error {
		if err := p.mayCreate(to); err != nil {
			return err
		}
		if from.File == nil {
			return unix.Linkat(from.dir.FD, from.name, to.dir.FD, to.name, 0)
		}

		e, err := to.dir.mount.volume.Namespace.Link(from.File, to.dir.Dir, to.name)
		if err == nil {
			volume.SaveCtime(e.File)
			e.File.Release()
		}
		return err
	})
}

func (p *process) Rename(from, to string) error {
	return p.between("rename", from, to, func(from, to entry) error {
		if err := errors.Join(p.mayRemove(from), p.mayRemove(to)); err != nil {
			return err
		}
		if from.info().IsDir() {
			defer p.forgetDirs()
		}

		err := from.dir.names().Rename(from.dir.Dir, from.name, to.dir.Dir, to.name, 0)
		if err == nil && from.File != nil {
			volume.SaveCtime(from.File)
		}
		return err
	})
}

func (p *process) mayRemove(e entry) error {
	if e.covered != nil {
		return unix.EBUSY
	}
	return p.may(unix.W_OK, e.dir.info)
}

func (p *process) Remove(path string) error {
	return p.at(call{name: "remove", changes: true}, path, func(e entry) error {
		if err := p.mayRemove(e); err != nil {
			return err
		}
		if !e.info().IsDir() {
			return e.dir.names().Unlink(e.dir.Dir, e.name)
		}
		defer p.forgetDirs()
		return e.dir.names().Rmdir(e.dir.Dir, e.name)
	})
}

func (p *process) Chmod(path string, mode fs.FileMode) error {
	return p.setAttributes("chmod", path,
		func(inode string) error { return unix.Chmod(inode, uint32(mode)) },
		func(a *backing.RootAttr) { a.Mode = uint32(mode) })
}

func (p *process) Chown(path string, user vfs.User) error {
	return p.setAttributes("chown", path,
		func(inode string) error { return unix.Chown(inode, user.UID, user.GID) },
		func(a *backing.RootAttr) { a.UID, a.GID = uint32(user.UID), uint32(user.GID) })
}

func (p *process) SetModTime(path string, t time.Time) error {
	return p.setAttributes("utimes", path, func(inode string) error { return os.Chtimes(inode, time.Time{}, t) }, nil)
}

// setAttributes calls change with a path to the inode. For the root of a mount, it calls changeRoot instead,
// unless that is nil.
func (p *process) setAttributes(op, path string, change func(inode string) error, changeRoot func(*backing.RootAttr)) error {
	return p.at(call{name: op, follows: true, changes: true}, path, func(e entry) error {
		if e.info().IsDir() {
			defer p.forgetDirs()
		}

		switch {
		case e.covered != nil && changeRoot != nil:
			a := backing.RootAttr{Mode: uint32(e.info().Mode), UID: e.Stat.Uid, GID: e.Stat.Gid}
			changeRoot(&a)
			return e.covered.volume.Disk.SetRootAttr(a)
		case e.File == nil:
			return change(e.path())
		}
		return changeAttributes(e, change)
	})
}
