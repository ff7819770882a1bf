package fs

import (
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/fusedev"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics"
)

// Writev writes at the offset of the request, even if the file was opened with O_APPEND.
func (f *fileSystem) Writev(cancel <-chan struct{}, in *fuse.WriteIn, data [][]byte) (uint32, fuse.Status) {
	defer f.recordRequest(metrics.OpWrite, time.Now())
	o, code := f.writeHandle(in.Fh)
	if !code.Ok() {
		return 0, code
	}
	defer o.endWrite()
	if o.isSwitched(in.Flags) {
		defer f.switcher.check(o.node) // the segment is local afterwards
	}
	req := f.remote.writeRequest(cancel, in)
	defer req.stop()
	if !f.writeback.enabled && in.WriteFlags&fuse.WRITE_CACHE == 0 {
		o.node.file.Pace(req)
	}
	var written uint32
	write := func() (err error) {
		if err = f.remote.rehydrateForWrite(req, o); err == nil {
			written, err = f.write(req, o, in, data)
		}
		return err
	}
	var err error
	if f.writeback.sent(in) {
		err = f.writeback.run(o, in.Size, write)
		f.writeback.activity.wrote(o.node.file, written)
	} else {
		err = f.writeback.writeThrough(req, in, write)
		if written > 0 && !req.writeback && !req.direct {
			// Report a short write, so that the next write(2) gets the error. Mapped pages and direct
			// writes are excluded, because mapped pages have no next write(2), and the kernel turns a
			// short direct write into EIO.
			err = nil
		}
	}
	if err != nil {
		return 0, f.changeStatus("write", o.node, f.remote.forCaller(req, err))
	}
	if in.WriteFlags&fuse.WRITE_KILL_SUIDGID != 0 {
		if err := dropSetID(o.fd); err != nil {
			f.refreshAttributes(o.node)
			return 0, f.changeStatus("write", o.node, err)
		}
	}
	return written, fuse.OK
}

// Write is Writev with one buffer.
func (f *fileSystem) Write(cancel <-chan struct{}, in *fuse.WriteIn, data []byte) (uint32, fuse.Status) {
	return f.Writev(cancel, in, [][]byte{data})
}

// writeFull writes all of p. On error, it also returns the number of bytes written.
//
// The data is copied into the backing file's page cache, from which package pagedrop removes it
// later. With RWF_DONTCACHE, appends were slower. With O_DIRECT, appends are only as fast as the
// disk. splice(2) made them 5 to 20 % faster than a copy, but needs pipes larger than 1 MiB, which
// many containers do not permit. A request in a pipe also could not be replayed after a crash.
func writeFull(fd int, p []byte, off int64) (int, error) {
	done := 0
	for done < len(p) {
		n, err := unix.Pwrite(fd, p[done:], off+int64(done))
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return done, err
		}
		done += n
	}
	return done, nil
}

// dropSetID clears the set-id bits of a file that a caller without CAP_FSETID has changed. The
// kernel leaves that to tierfs (CAP_HANDLE_KILLPRIV_V2), and the backing file system does not do
// it, because the daemon runs as root.
func dropSetID(fd int) error {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return err
	}
	mode := st.Mode & 0o7777
	keep := mode &^ unix.S_ISUID
	if mode&unix.S_IXGRP != 0 { // without group execute, the bit marks mandatory locking and is kept
		keep &^= unix.S_ISGID
	}
	if keep == mode {
		return nil
	}
	return chmod(fd, keep)
}

// Fallocate allocates space with or without extending the file, punches holes, and zeroes ranges.
// The kernel itself rejects collapsing and inserting ranges.
func (f *fileSystem) Fallocate(cancel <-chan struct{}, in *fuse.FallocateIn) fuse.Status {
	defer f.recordRequest(metrics.OpFallocate, time.Now())
	o, code := f.writeHandle(in.Fh)
	if !code.Ok() {
		return code
	}
	defer o.endWrite()
	const known = unix.FALLOC_FL_KEEP_SIZE | unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_ZERO_RANGE
	if in.Mode&^known != 0 {
		return fuse.ENOTSUP
	}
	req := f.remote.changeRequest(cancel, &in.InHeader)
	defer req.stop()
	done, err := f.remote.mutate(req, o.node.file, volume.Mutation{Kind: volume.Allocate})
	if err != nil {
		return f.changeStatus("fallocate", o.node, f.remote.forCaller(req, err))
	}
	defer done()
	if in.Mode&^unix.FALLOC_FL_KEEP_SIZE == 0 {
		f.volume.Transfers.Allocated(o.node.file)
	}
	err = linux.Fallocate(o.fd, in.Mode, int64(in.Offset), int64(in.Length))
	return f.changeStatus("fallocate", o.node, err)
}

const (
	copyStep         = 1 << 20  // buffer size in bytes
	copyRequestLimit = 64 << 20 // bytes per request; the caller repeats the call for the rest
)

// CopyFileRange copies through a buffer in steps, so that it never holds one file's lock while it
// waits for the other file, which may need the store.
func (f *fileSystem) CopyFileRange(cancel <-chan struct{}, in *fuse.CopyFileRangeIn) (uint32, fuse.Status) {
	defer f.recordRequest(metrics.OpCopyFileRange, time.Now())
	from, code := f.fileHandle(in.FhIn)
	if !code.Ok() {
		return 0, code
	}
	to, code := f.writeHandle(in.FhOut)
	if !code.Ok() {
		return 0, code
	}
	defer to.endWrite()
	if in.Flags != 0 {
		return 0, fuse.EINVAL
	}
	// needs a timeout, because the kernel holds the target's lock
	change := f.remote.changeRequest(cancel, &in.InHeader)
	err := f.remote.rehydrate(change, to.node.file)
	err = f.remote.forCaller(change, err)
	change.stop()
	if err != nil {
		return 0, f.changeStatus("copy_file_range", to.node, err)
	}
	req := f.conn.requestOf(cancel, &in.InHeader)
	defer req.stop()
	req.Context = coldread.WithOrigin(req.Context, coldread.Origin{Thread: in.Pid, Queued: true}) // its reads bypass the page cache
	left := min(in.Len, copyRequestLimit)
	buf := make([]byte, min(left, copyStep))
	copied := uint64(0)
	for left > 0 {
		n, code := f.copyStep(req, from, to, buf[:min(left, copyStep)], int64(in.OffIn+copied), int64(in.OffOut+copied))
		copied, left = copied+uint64(n), left-uint64(n)
		if !code.Ok() && copied == 0 {
			return 0, code
		}
		if !code.Ok() || n == 0 {
			break
		}
	}
	return uint32(copied), fuse.OK
}

func (f *fileSystem) copyStep(req *request, from, to *openFile, buf []byte, offIn, offOut int64) (int, fuse.Status) {
	n, code := f.copyRead(req, from, buf, offIn)
	if !code.Ok() || n == 0 {
		return 0, code
	}
	done, err := f.remote.mutate(req, to.node.file, volume.Mutation{Kind: volume.Write})
	if err != nil {
		return 0, f.changeStatus("copy_file_range", to.node, err)
	}
	defer done()
	n, err = writeFull(to.fd, buf[:n], offOut)
	f.backingPages.Wrote(to.node.handle(), offOut, n)
	return n, f.changeStatus("copy_file_range", to.node, err)
}

func (f *fileSystem) copyRead(req *request, from *openFile, buf []byte, off int64) (int, fuse.Status) {
	src := from.node.file.ReadLocation()
	defer src.Release()
	if src.Local() {
		l, err := f.handles.readable(from)
		if err != nil {
			return 0, f.status("copy_file_range", from.node, err)
		}
		defer l.release()

		n, err := readFull(l.fd, buf, off)
		f.backingPages.Read(from.node.handle(), off, n)
		return n, f.status("copy_file_range", from.node, err)
	}

	n, err := readRemote(req, src, buf, off)
	if err != nil {
		return 0, f.coldStatus(coldRead{from.node, off, len(buf)}, err)
	}
	return n, fuse.OK
}

// write executes one WRITE. On error, it also returns the number of bytes written.
func (f *fileSystem) write(req *request, o *openFile, in *fuse.WriteIn, data [][]byte) (written uint32, err error) {
	done, err := o.node.file.Mutate(req, volume.Mutation{Kind: volume.Write})
	if err != nil {
		return 0, err
	}
	defer done()
	if req.direct && !fusedev.IsReplayed(in.Unique) {
		f.direct.writes.Add(1)
		defer f.direct.writes.Add(-1)
	}
	off := int64(in.Offset)
	o.node.writing.Lock()
	defer o.node.writing.Unlock()
	for _, p := range data {
		began := time.Now()
		n, err := writeFull(o.fd, p, off)
		f.volume.Pacer.BrokerWrote(n, time.Since(began))
		f.backingPages.Wrote(o.node.handle(), off, n)
		written += uint32(n)
		off += int64(n)
		if err != nil {
			return written, err
		}
	}
	f.volume.Transfers.Wrote(o.node.file, int64(in.Offset), data)
	return written, nil
}
