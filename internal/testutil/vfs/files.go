package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// Files adds to a file system what package os and the shell build from its calls.
type Files struct{ FS }

// With opens a file for one use.
func (v Files) With(path string, flag int, use func(File) error) error {
	f, err := v.OpenFile(path, flag)
	if err != nil {
		return err
	}
	return errors.Join(use(f), f.Close())
}

// ReadAll returns the content of an open file. It fails if fstat(2) reports another size.
func ReadAll(f File) ([]byte, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}

	data := make([]byte, info.Size+1)
	n, err := f.ReadAt(data, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if int64(n) != info.Size {
		return nil, fmt.Errorf("a read of %s returns %d bytes, but fstat reports %d", f.Name(), n, info.Size)
	}
	return data[:n], nil
}

// ReadFile returns the content of a file.
func (v Files) ReadFile(path string) (data []byte, err error) {
	err = v.With(path, os.O_RDONLY, func(f File) error {
		data, err = ReadAll(f)
		return err
	})
	return data, err
}

// WriteFile creates or truncates a file, and writes data into it.
func (v Files) WriteFile(path string, data []byte) error {
	return v.With(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, func(f File) error {
		_, err := f.WriteAt(data, 0)
		return err
	})
}

// Append appends to a file, and creates it if necessary.
func (v Files) Append(path string, data []byte) error {
	return v.With(path, os.O_WRONLY|os.O_CREATE, func(f File) error {
		info, err := f.Stat()
		if err != nil {
			return err
		}
		_, err = f.WriteAt(data, info.Size)
		return err
	})
}

// Truncate changes the size of a file.
func (v Files) Truncate(path string, size int64) error {
	return v.With(path, os.O_WRONLY, func(f File) error { return f.Truncate(size) })
}

// Exists reports whether a path leads to a file.
func (v Files) Exists(path string) bool {
	_, err := v.Stat(path)
	return err == nil
}

// MkdirAll creates a directory and its missing parents.
func (v Files) MkdirAll(path string) error {
	if v.Exists(path) {
		return nil
	}
	if err := v.MkdirAll(filepath.Dir(path)); err != nil {
		return err
	}
	return v.Mkdir(path)
}

// Glob is like [filepath.Glob]. It ignores errors, so a malformed pattern matches nothing.
func (v Files) Glob(pattern string) (paths []string) {
	dirs := []string{filepath.Dir(pattern)}
	if strings.ContainsAny(dirs[0], "*?[") {
		dirs = v.Glob(dirs[0])
	}

	for _, dir := range dirs {
		names, _ := v.Names(dir)
		for _, name := range names {
			if matches, _ := filepath.Match(filepath.Base(pattern), name); matches {
				paths = append(paths, filepath.Join(dir, name))
			}
		}
	}
	return paths
}

// Walk calls visit for the entries of a tree, for each directory after its entries. Like find(1), it
// follows no symlink, and continues after an error. It skips what has been removed meanwhile.
func (v Files) Walk(path string, visit func(path string, info Info) error) error {
	info, err := v.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if !info.IsDir() {
		return visit(path, info)
	}

	names, err := v.Names(path)
	for _, name := range names {
		err = errors.Join(err, v.Walk(filepath.Join(path, name), visit))
	}
	return errors.Join(err, visit(path, info))
}

// RemoveAll is `rm -rf`.
func (v Files) RemoveAll(path string) error {
	return v.Walk(path, func(path string, _ Info) error { return v.Remove(path) })
}

// Move is mv(1) with a target that is no directory. Across the boundary of a mount, it copies and removes.
func (v Files) Move(from, to string) error {
	err := v.Rename(from, to)
	if !errors.Is(err, unix.EXDEV) {
		return err
	}
	if err := v.CopyAll(from, to); err != nil {
		return err
	}
	return v.RemoveAll(from)
}

// CopyAll is `cp -a` with a target that does not exist.
func (v Files) CopyAll(from, to string) error {
	info, err := v.Lstat(from)
	if err != nil {
		return err
	}

	switch {
	case info.IsSymlink():
		target, err := v.Readlink(from)
		return errors.Join(err, v.Symlink(target, to))
	case info.IsDir():
		err = v.copyDir(from, to)
	default:
		err = v.copyFile(from, to)
	}
	if err != nil {
		return err
	}
	return v.SetAttributes(to, info)
}

func (v Files) copyDir(from, to string) error {
	if err := v.Mkdir(to); err != nil {
		return err
	}
	names, err := v.Names(from)
	for _, name := range names {
		err = errors.Join(err, v.CopyAll(filepath.Join(from, name), filepath.Join(to, name)))
	}
	return err
}

func (v Files) copyFile(from, to string) error {
	data, err := v.ReadFile(from)
	if err != nil {
		return err
	}
	return v.WriteFile(to, data)
}

// SetAttributes gives a file the mtime, the owner and the mode of another.
func (v Files) SetAttributes(path string, like Info) error {
	return errors.Join(v.SetModTime(path, like.ModTime), v.Chown(path, like.Owner), v.Chmod(path, like.Mode))
}
