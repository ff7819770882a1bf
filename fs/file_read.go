package fs

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/fusedev"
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
	if isDirect(in.Flags) {
		return f.readDirect(cancel, in, o, buf)
	}
	return f.read(cancel, in, o, buf)
}

// read executes a READ of an open file.
func (f *fileSystem) read(cancel <-chan struct{}, in *fuse.ReadIn, o *openFile, buf []byte) (fuse.ReadResult, fuse.Status) {
	readLocal := readFull
	// TakesRecords needs the lock that ReadLocation keeps, so it comes first
	if f.holes && len(buf) >= minSparseRead && !o.node.file.TakesRecords() {
		readLocal = readSparse
	}
	src := o.node.file.ReadLocation()
	defer src.Release()
	if src.Local() {
		l, err := f.handles.readable(o)
		if err != nil {
			return nil, f.status("read", o.node, err)
		}
		defer l.release()

		began := time.Now()
		n, err := readLocal(l.fd, buf, int64(in.Offset))
		f.volume.Pacer.BrokerWaited(time.Since(began))
		if errors.Is(err, unix.EIO) { // if the file is uploaded, its object can replace it
			f.volume.Damage.Suspect(o.node.file)
		}
		if err != nil {
			return nil, f.status("read", o.node, err)
		}
		f.backingPages.Read(o.node.handle(), int64(in.Offset), n)
		return fusedev.InPlace(n), fuse.OK
	}
	req := f.conn.requestOf(cancel, &in.InHeader)
	req.direct = isDirect(in.Flags)
	if req.direct {
		req.Context = coldread.WithQueued(req.Context)
	}
	if f.loans.Accepts(in) {
		var loan *coldread.Loan
		req.Context, loan = coldread.WithLoan(req.Context, buf)
		defer f.loans.Add(in.Unique, loan)
	}
	defer req.stop()
	n, code := f.readCold("read", req, o.node, src, buf, int64(in.Offset))
	if !code.Ok() {
		return nil, code
	}
	return fusedev.InPlace(n), fuse.OK
}

// readCold calls readRemote, logs any error, and converts the error to a FUSE status.
func (f *fileSystem) readCold(op string, req *request, n *node, src volume.ReadLocation, p []byte, off int64) (int, fuse.Status) {
	read := coldRead{n, off, len(p)}
	done, err := readRemote(req, src, p, off)
	if err != nil {
		f.abortSend(req.pid, read, err)
		return 0, f.coldStatus(op, read, err)
	}
	f.cold.succeeded(read, time.Now())
	return done, fuse.OK
}

// abortSend is called before a READ of thread tid fails: see [coldread.Aborts].
func (f *fileSystem) abortSend(tid uint32, r coldRead, err error) {
	broker := f.volume.Table.Broker()
	failed := coldread.FailedRead{Thread: tid, File: r.node.id, Off: r.off, Size: r.size, Err: err}
	if broker != nil && f.aborts.ReadFailed(f.conn.base, broker.ServesClients, failed) {
		f.forceGetAttr(r.node)
	}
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
