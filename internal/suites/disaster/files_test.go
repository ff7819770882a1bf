package disaster

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/replicatest"
	"github.com/tierfs/tierfs/internal/volume"
)

// This file turns a broker's system calls into calls of the volume, as package fs does.

// in opens a partition's directory, or the root for "", for one use.
func (b *broker) in(dir string, use func(volume.Dir) error) error {
	d, err := replicatest.OpenDir(b.root, "./"+dir)
	if err != nil {
		return err
	}
	defer b.w.scheduler.yield()
	defer unix.Close(d.FD)
	return use(d)
}

// change opens or creates a file, and changes it. The file gets the simulated time as its mtime.
func (b *broker) change(dir, name string, kind volume.Mutation, do func(fd int) error) error {
	return b.in(dir, func(d volume.Dir) error {
		var fd int
		e, err := b.volume.Namespace.Lookup(d, name)
		if errors.Is(err, unix.ENOENT) {
			fd, e, err = b.volume.Namespace.Create(d, name, unix.O_RDWR, 0o644)
		} else if err == nil {
			fd, err = e.Handle.Open(b.root, unix.O_RDWR)
		}
		if err != nil {
			return err
		}
		e.File.Opened(true)
		defer e.File.Release()
		defer e.File.Closed(true)
		defer e.File.Synced()
		defer unix.Close(fd)
		ctx, cancel := context.WithTimeout(b.w.t.Context(), fetchTimeout)
		defer cancel()
		done, err := e.File.Mutate(ctx, kind)
		if err != nil {
			return err
		}
		defer done()
		now := unix.NsecToTimeval(time.Now().UnixNano())
		return errors.Join(do(fd), unix.Futimes(fd, []unix.Timeval{now, now}))
	})
}

func (b *broker) writeAt(dir, name string, position int, data []byte) error {
	return b.change(dir, name, volume.Mutation{Kind: volume.Write}, func(fd int) error {
		_, err := unix.Pwrite(fd, data, int64(position))
		return err
	})
}

func (b *broker) truncate(dir, name string, size int) error {
	return b.change(dir, name, volume.Mutation{Kind: volume.Truncate, Size: int64(size)}, func(fd int) error {
		return unix.Ftruncate(fd, int64(size))
	})
}

// write sets the content of a file.
func (b *broker) write(dir, name string, data []byte) {
	b.w.must(b.change(dir, name, volume.Mutation{Kind: volume.Write}, func(fd int) error {
		_, err := unix.Pwrite(fd, data, 0)
		return errors.Join(err, unix.Ftruncate(fd, int64(len(data))))
	}))
}

// replace writes a temporary file and renames it.
func (b *broker) replace(dir, name string, data []byte) {
	b.write(dir, name+".tmp", data)
	b.rename(dir, name+".tmp", name)
}

func (b *broker) rename(dir, from, to string) {
	b.w.must(b.in(dir, func(d volume.Dir) error { return b.volume.Namespace.Rename(d, from, d, to, 0) }))
}

// unlink removes a file if it exists.
func (b *broker) unlink(dir, name string) {
	if err := b.in(dir, func(d volume.Dir) error { return b.volume.Namespace.Unlink(d, name) }); !errors.Is(err, unix.ENOENT) {
		b.w.must(err)
	}
}

func (b *broker) removeDir(dir string) {
	for _, name := range b.list(dir) {
		b.unlink(dir, name)
	}
	b.w.must(b.in("", func(d volume.Dir) error { return b.volume.Namespace.Rmdir(d, dir) }))
}

func (b *broker) list(dir string) (names []string) {
	b.w.must(b.in(dir, func(d volume.Dir) error {
		entries, err := b.volume.Namespace.List(d)
		for _, e := range entries {
			if e.Name != "." && e.Name != ".." {
				names = append(names, e.Name)
			}
		}
		return err
	}))
	return names
}

// openForBroker opens a file for writing as a starting broker does, and leaves it open.
func (b *broker) openForBroker(dir, name string) (file *volume.File) {
	b.w.must(b.in(dir, func(d volume.Dir) error {
		e, err := b.volume.Namespace.Lookup(d, name)
		if err != nil {
			return err
		}
		file = e.File
		defer file.Opened(true)
		return file.AdmitStartup(1)
	}))
	return file
}

// read reads a whole file, from the store if it is evicted.
func (b *broker) read(dir, name string) (data []byte, err error) {
	err = b.in(dir, func(d volume.Dir) error {
		e, err := b.volume.Namespace.Lookup(d, name)
		if err != nil {
			return err
		}
		defer e.File.Release()
		location := e.File.ReadLocation()
		defer location.Release()
		if location.Local() {
			data, err = os.ReadFile(filepath.Join(b.dir, dir, name))
			return err
		}
		data = make([]byte, location.Size())
		if _, err = location.ReadAt(b.w.t.Context(), data, 0); errors.Is(err, io.EOF) {
			return nil
		}
		return err
	})
	return data, err
}

// copyTree copies a backing directory as `cp -a` does.
func copyTree(from, to string) error {
	return filepath.WalkDir(from, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		target := to + path[len(from):]
		info, err := entry.Info()
		if err != nil {
			return err
		}
		if entry.IsDir() {
			return os.MkdirAll(target, info.Mode().Perm())
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return errors.Join(os.WriteFile(target, data, info.Mode().Perm()), os.Chtimes(target, info.ModTime(), info.ModTime()))
	})
}
