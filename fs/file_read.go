package fs

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/fusedev"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics"
)

// Read fills buf completely unless the file ends first, because the kernel treats a short read as
// the end of the file. Each READ asks package volume where the data is, and the data stays there
// until the READ has finished.
func (f *fileSystem) Read(cancel <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	defer f.recordRequest(metrics.OpRead, time.Now())
	o, code := f.fileHandle(in.Fh)
	if !code.Ok() {
		return nil, code
	}
	if isQueued(in, o) {
		return f.readDirect(cancel, in, o, buf)
	}
	return f.read(cancel, in, o, buf)
}

// readLockOwner is the flag FUSE_READ_LOCKOWNER. The kernel sets it only for direct I/O. O_DIRECT in a READ
// proves nothing, because the descriptor may have been switched after the call began.
const readLockOwner = 1 << 1

// isQueued reports whether a READ comes from a program that has chosen O_DIRECT itself.
func isQueued(in *fuse.ReadIn, o *openFile) bool {
	return isDirect(in.Flags) && !o.isSwitched(in.Flags)
}

// read executes a READ of an open file. A thread that must get no error waits until the data can be read,
// which may then be in another place.
func (f *fileSystem) read(cancel <-chan struct{}, in *fuse.ReadIn, o *openFile, buf []byte) (fuse.ReadResult, fuse.Status) {
	for attempt := 0; ; attempt++ {
		n, code, mustWait := f.tryRead(cancel, in, o, buf, attempt)
		switch {
		case mustWait:
		case code.Ok():
			return fusedev.InPlace(n), fuse.OK
		default:
			return nil, code
		}
	}
}

// tryRead reads from where the file's data is now. It returns mustWait after a backoff.
func (f *fileSystem) tryRead(cancel <-chan struct{}, in *fuse.ReadIn, o *openFile, buf []byte, attempt int) (n int, _ fuse.Status, mustWait bool) {
	readLocal := readFull
	// TakesRecords needs the lock that ReadLocation keeps, so it comes first
	if f.holes && len(buf) >= minSparseRead && !o.node.file.TakesRecords() {
		readLocal = readSparse
	}

	src := o.node.file.ReadLocation()
	defer src.Release()
	if o.writes() && o.isSwitched(in.Flags) == src.Local() {
		f.switcher.check(o.node)
	}
	if src.Local() {
		n, code := f.readLocal(o, readLocal, buf, int64(in.Offset))
		return n, code, false
	}

	req := f.conn.readRequest(cancel, in, o)
	defer req.stop()
	if f.loans.Accepts(in) {
		var loan *coldread.Loan
		req.Context, loan = coldread.WithLoan(req.Context, buf)
		defer f.loans.Add(in.Unique, loan)
	}

	read := coldRead{o.node, int64(in.Offset), len(buf)}
	n, err := readRemote(req, src, buf, read.off)
	if err != nil {
		code, mustWait := f.replyWithoutData(req, read, err, attempt)
		return 0, code, mustWait
	}
	f.cold.succeeded(read, time.Now())
	return n, fuse.OK, false
}

// readLocal reads from the backing file.
func (f *fileSystem) readLocal(o *openFile, read func(int, []byte, int64) (int, error), buf []byte, off int64) (int, fuse.Status) {
	l, err := f.handles.readable(o)
	if err != nil {
		return 0, f.status("read", o.node, err)
	}
	defer l.release()

	began := time.Now()
	n, err := read(l.fd, buf, off)
	f.volume.Pacer.BrokerWaited(time.Since(began))
	if errors.Is(err, unix.EIO) { // if the file is uploaded, its object can replace it
		f.volume.Damage.Suspect(o.node.file)
	}
	if err != nil {
		return 0, f.status("read", o.node, err)
	}
	f.backingPages.Read(o.node.handle(), off, n)
	return n, fuse.OK
}

// replyWithoutData carries out [coldread.Policy.Reply] for a cold read that has ended with err.
func (f *fileSystem) replyWithoutData(req *request, read coldRead, err error, attempt int) (_ fuse.Status, mustWait bool) {
	if req.Err() != nil { // the caller is being killed, or the mount is ending
		return f.coldStatus(read, err), false
	}

	cold := f.volume.Cold
	switch cold.Reply(req, err) {
	case coldread.Again:
		f.noteWaiting(read, err, false)
		if cold.Probes(read.node.id) {
			f.forceGetAttr(read.node)
		}
		return fuse.EAGAIN, false

	case coldread.Wait:
		f.noteWaiting(read, err, true)
		return fuse.EINTR, clock.Sleep(req, clock.Backoff(10*time.Millisecond, time.Second, attempt))

	case coldread.Abort:
		f.aborts.Begin(f.conn.base, req.pid, read.node.id)
		f.forceGetAttr(read.node)
	}
	return f.coldStatus(read, err), false
}

// watchesStat reports whether each fstat(2) of a file must reach tierfs.
func (f *fileSystem) watchesStat(n *node) bool {
	return f.aborts.Pending(n.id) || f.volume.Cold.Probes(n.id)
}

// refusesStat reports whether a GETATTR is the fstat(2) of a send that must be aborted. A GETATTR
// with a handle is never refused, because it precedes a read or a write. Neither is a GETATTR of a
// segment that is local again, because the thread may be rolling that segment.
func (f *fileSystem) refusesStat(in *fuse.GetAttrIn, n *node) bool {
	return f.aborts.Pending(n.id) && in.Flags()&fuse.FUSE_GETATTR_FH == 0 &&
		n.file.State() != volume.Local && f.aborts.Refuses(in.Pid, n.id)
}

// readFull reads from off until p is full or the file ends.
func readFull(fd int, p []byte, off int64) (int, error) {
	done := 0
	for done < len(p) {
		n, err := unix.Pread(fd, p[done:], off+int64(done))
		switch {
		case err == unix.EINTR:
		case err != nil:
			return 0, err
		case n == 0:
			return done, nil
		default:
			done += n
		}
	}
	return done, nil
}

// readRemote is like readFull, for a remote segment. A short read before the end of the segment is
// an error.
func readRemote(req *request, src volume.ReadLocation, p []byte, off int64) (int, error) {
	n, err := src.ReadAt(req, p, off)
	if err != nil && !errors.Is(err, io.EOF) {
		return 0, err
	}
	if want := max(min(int64(len(p)), src.Size()-off), 0); int64(n) != want {
		return 0, fmt.Errorf("%w: %d of %d bytes at %d", io.ErrUnexpectedEOF, n, want, off)
	}
	return n, nil
}
