package fs

import (
	"sync"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/tierfs/tierfs/internal/volume/coldread"
)

// inPlace is the result of a READ whose handler has written the data directly into the reply
// buffer, which avoids a copy. Its value is the number of bytes.
type inPlace int

// Size returns the number of bytes.
func (n inPlace) Size() int { return int(n) }

// Bytes returns the data in buf, which is the buffer that the handler filled.
func (n inPlace) Bytes(buf []byte) ([]byte, fuse.Status) { return buf[:n], fuse.OK }

// Readv copies nothing, because the data is already in dst.
func (n inPlace) Readv(dst [][]byte) (int, fuse.Status) { return int(n), fuse.OK }

// Done does nothing.
func (n inPlace) Done() {}

// loans passes the data of READs that are answered from a download's buffer to the device, because
// go-fuse would copy it into the reply buffer. It is safe for concurrent use.
type loans struct {
	byRequest sync.Map // of *coldread.Loan
	locked    bool     // the chunk cache locks its buffers in memory; immutable
}

// accepts reports whether a READ may be answered with a loan, which pays only for a large one. If the
// buffer is not locked in memory, the READ may fail if the daemon is killed during the reply. Only
// read-ahead qualifies then, because the kernel repeats that without an error for the reader. l may be
// nil.
func (l *loans) accepts(in *fuse.ReadIn) bool {
	if l == nil || in.Size < mediumPayload || isReplayed(in.Unique) {
		return false
	}
	return l.locked || !isDirect(in.Flags)
}

// add registers the loan for a request, if it has data.
func (l *loans) add(unique uint64, loan *coldread.Loan) {
	if loan.Data != nil {
		l.byRequest.Store(unique, loan)
	}
}

// take removes and returns the loan for a request, or returns nil.
func (l *loans) take(request message) *coldread.Loan {
	if request.opcode() != opRead {
		return nil
	}
	value, _ := l.byRequest.LoadAndDelete(request.unique())
	loan, _ := value.(*coldread.Loan)
	return loan
}
