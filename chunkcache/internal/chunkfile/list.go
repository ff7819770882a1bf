package chunkfile

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
	"github.com/tierfs/tierfs/internal/linux"
)

// EachObject calls fn for the directory of every object, and removes all other entries next to them.
// It stops when ctx is done.
func (d *Dir) EachObject(ctx context.Context, fn func(object fetch.Hash, dir string)) error {
	return d.each(chunksDir, func(e fs.DirEntry) error {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if h, ok := parseDirName(e.Name()); ok && e.IsDir() {
			fn(h, e.Name())
		} else {
			d.removeForeign(chunksDir, e)
		}
		return nil
	})
}

// EachFile calls fn for every chunk file in an object's directory, and removes all other entries.
func (d *Dir) EachFile(object fetch.Hash, dir string, fn func(ID)) error {
	path := chunksDir + "/" + dir
	return d.each(path, func(e fs.DirEntry) error {
		if start, length, nonce, ok := parseFileName(e.Name()); ok && e.Type().IsRegular() {
			fn(ID{Object: object, Dir: dir, Start: start, End: start + length, Nonce: nonce})
		} else {
			d.removeForeign(path, e)
		}
		return nil
	})
}

// ModTime returns the mtime of a file in Unix nanoseconds, or 0 if it is unknown.
func (d *Dir) ModTime(id ID) int64 {
	var st unix.Stat_t
	if err := linux.Stat(d.fd, id.path(), &st); err != nil {
		return 0
	}
	return st.Mtim.Nano()
}

// RemoveAll removes an object's directory and the files in it. It fails only if it cannot read the
// directory.
func (d *Dir) RemoveAll(dir string) error {
	path := chunksDir + "/" + dir
	err := d.each(path, func(e fs.DirEntry) error {
		d.removeForeign(path, e)
		return nil
	})
	d.Rmdir(dir)
	return err
}

// removeForeign removes an entry of dir that is not a complete cache file. A directory is removed
// only if it is empty.
func (d *Dir) removeForeign(dir string, e fs.DirEntry) {
	flags := 0
	if e.IsDir() {
		flags = unix.AT_REMOVEDIR
	}
	if err := linux.Unlink(d.fd, dir+"/"+e.Name(), flags); err != nil && !errors.Is(err, unix.ENOENT) {
		d.log.Warn("cannot remove an unknown file from the cache directory", "name", dir+"/"+e.Name(), "err", err)
	}
}

// each calls fn for every entry of a directory. A directory that does not exist counts as empty.
func (d *Dir) each(path string, fn func(fs.DirEntry) error) error {
	f, err := d.list(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	for {
		entries, err := f.ReadDir(256)
		for _, e := range entries {
			if err := fn(e); err != nil {
				return err
			}
		}
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// list opens a directory to read its entries.
func (d *Dir) list(path string) (*os.File, error) {
	fd, err := d.openPath(path, unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), path), nil
}
