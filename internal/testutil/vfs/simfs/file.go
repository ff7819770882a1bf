package simfs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/testutil/vfs"
	"github.com/tierfs/tierfs/internal/volume"
)

// unknownThread is the thread of all calls.
const unknownThread = 0

// file implements [vfs.File].
type file struct {
	p      *process
	path   string
	fd     int // of the backing file; -1 after Close
	writes bool

	// These fields are nil outside of the mounts.
	mount *mount
	inode *volume.File
}

func (p *process) OpenFile(path string, flag int) (vfs.File, error) {
	f := &file{p: p, path: path, writes: flag&unix.O_ACCMODE != os.O_RDONLY}
	creates, exclusive := flag&os.O_CREATE != 0, flag&os.O_EXCL != 0
	truncates := flag&os.O_TRUNC != 0

	err := p.at(call{name: "open", follows: !exclusive, creates: creates, changes: f.writes}, path, func(e entry) error {
		if e.exists && !exclusive {
			return f.open(e)
		}
		truncates = false
		return f.create(e)
	})
	if err != nil {
		return nil, err
	}

	if truncates {
		if err := f.Truncate(0); err != nil {
			return nil, errors.Join(err, f.Close())
		}
	}
	return f, nil
}

func (f *file) backingFlags() int {
	if f.writes {
		return unix.O_RDWR | unix.O_CLOEXEC
	}
	return unix.O_RDONLY | unix.O_CLOEXEC
}

func (f *file) open(e entry) (err error) {
	access := uint32(unix.R_OK)
	if f.writes {
		access = unix.W_OK
	}
	if err := f.p.may(access, e.info()); err != nil {
		return err
	}
	if !e.info().IsRegular() {
		return unix.EISDIR
	}
	if e.File == nil {
		f.fd, err = unix.Openat(e.dir.FD, e.name, f.backingFlags(), 0)
		return err
	}

	if f.writes {
		e.File.OpenedBy(unknownThread, false)
		if err := e.File.AdmitStartup(unknownThread); err != nil {
			return err
		}
	}
	f.fd, err = e.Handle.Open(e.dir.FD, f.backingFlags())
	if err == nil {
		f.attach(e.dir.mount, e.dir.mount.volume.Table.FileOf(e.Handle))
	}
	return err
}

func (f *file) create(e entry) error {
	if err := f.p.mayCreate(e); err != nil {
		return err
	}
	if _, _, ofSegment := segment.ParseBaseOffset(e.name); ofSegment {
		if err := f.p.advanceRealClock(); err != nil {
			return err
		}
	}

	fd, created, err := e.dir.names().Create(e.dir.Dir, e.name, f.backingFlags(), 0o644)
	if err != nil {
		return err
	}
	f.fd = fd
	if created.File != nil {
		f.attach(e.dir.mount, created.File)
	}
	if created.File != nil && f.writes {
		created.File.OpenedBy(unknownThread, true)
	}
	return unix.Fchown(fd, f.p.User.UID, f.p.User.GID)
}

// attach makes the file a handle of an inode, and takes over the reference. The caller holds Machine.mu.
func (f *file) attach(m *mount, inode *volume.File) {
	f.mount, f.inode = m, inode
	m.openFiles++
	inode.Opened(f.writes)
}

func (f *file) Name() string { return f.path }

// Lock does nothing, because the kernel keeps the locks of a mount to itself.
func (f *file) Lock() error { return nil }

func (f *file) Close() error {
	if f.fd < 0 {
		return pathError("close", f.path, os.ErrClosed)
	}
	err := unix.Close(f.fd)
	f.fd = -1
	if f.inode == nil {
		return pathError("close", f.path, err)
	}

	f.inode.Synced()
	f.inode.Closed(f.writes)
	f.inode.Release()
	f.p.mu.Lock()
	f.mount.openFiles--
	f.p.mu.Unlock()

	f.p.pause()
	return pathError("close", f.path, err)
}

// Sync only tells the volume, because no simulation cuts the power.
func (f *file) Sync() error {
	if f.inode != nil {
		f.inode.Syncing().Done(true)
		f.p.pause()
	}
	return nil
}

func (f *file) Stat() (_ vfs.Info, err error) {
	var st unix.Stat_t
	if f.inode == nil {
		err = unix.Fstat(f.fd, &st)
	} else {
		err = f.inode.Stat(f.fd, &st)
	}
	return vfs.InfoOf(&st), pathError("stat", f.path, err)
}

func (f *file) ReadAt(p []byte, off int64) (int, error) {
	if f.inode == nil {
		return linux.Reader(f.fd).ReadAt(p, off)
	}
	location := f.inode.ReadLocation()
	defer location.Release()
	if location.Local() {
		return linux.Reader(f.fd).ReadAt(p, off)
	}

	n, err := location.ReadAt(context.Background(), p, off)
	if err != nil && !errors.Is(err, io.EOF) {
		return 0, f.ioError("read", err)
	}
	return n, err
}

// ioError hides the kind of an error of the store, as package fs does.
func (f *file) ioError(op string, err error) error {
	return pathError(op, f.path, fmt.Errorf("%w: %v", unix.EIO, err))
}

func (f *file) WriteAt(p []byte, off int64) (n int, err error) {
	if len(p) == 0 {
		return 0, nil
	}
	if f.inode != nil {
		f.inode.Pace(context.Background())
	}

	err = f.change("write", volume.Mutation{Kind: volume.Write}, func() error {
		n, err = unix.Pwrite(f.fd, p, off)
		if err == nil && f.inode != nil {
			f.mount.volume.Transfers.Wrote(f.inode, off, [][]byte{p[:n]})
		}
		return err
	})
	return n, err
}

func (f *file) Truncate(size int64) error {
	return f.change("truncate", volume.Mutation{Kind: volume.Truncate, Size: size}, func() error { return unix.Ftruncate(f.fd, size) })
}

func (f *file) PunchHole(off, size int64) error {
	return f.change("fallocate", volume.Mutation{Kind: volume.Allocate}, func() error {
		return unix.Fallocate(f.fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, size)
	})
}

// change changes the file's data, and gives it the simulated time as its mtime.
func (f *file) change(op string, m volume.Mutation, do func() error) error {
	defer f.p.pause()
	if f.inode != nil {
		done, err := f.inode.Mutate(context.Background(), m)
		if err != nil {
			return f.ioError(op, err)
		}
		defer done()
	}

	if err := do(); err != nil {
		return pathError(op, f.path, err)
	}
	now := unix.NsecToTimespec(time.Now().UnixNano())
	return pathError(op, f.path, unix.UtimesNanoAt(f.fd, "", []unix.Timespec{now, now}, unix.AT_EMPTY_PATH))
}

// changeAttributes calls change with a path to the backing file of an entry.
func changeAttributes(e entry, change func(inode string) error) error {
	fd, err := e.Handle.Open(e.dir.FD, unix.O_PATH)
	if err != nil {
		return err
	}
	defer unix.Close(fd)

	done, err := e.File.Mutate(context.Background(), volume.Mutation{Kind: volume.Attr})
	if err != nil {
		return err
	}
	err = change(fmt.Sprint("/proc/self/fd/", fd))
	done()
	volume.SaveCtime(e.File)
	return err
}
