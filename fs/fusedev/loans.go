package fusedev

import (
	"sync"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/coldread"
)

// Loans passes the data of READs that are answered from a download's buffer to the device, because
// go-fuse would copy it into the reply buffer. It is safe for concurrent use.
type Loans struct {
	byRequest sync.Map // of *coldread.Loan
	locked    bool     // the chunk cache locks its buffers in memory; immutable
}

// Accepts reports whether a READ may be answered with a loan, which pays only for a large one. If the
// buffer is not locked in memory, the READ may fail if the daemon is killed during the reply. Only
// read-ahead qualifies then, because the kernel repeats that without an error for the reader. l may be
// nil.
func (l *Loans) Accepts(in *fuse.ReadIn) bool {
	if l == nil || in.Size < mediumPayload || IsReplayed(in.Unique) {
		return false
	}
	return l.locked || in.Flags&unix.O_DIRECT == 0
}

// Add registers the loan for a request, if it has data.
func (l *Loans) Add(unique uint64, loan *coldread.Loan) {
	if loan.Data != nil {
		l.byRequest.Store(unique, loan)
	}
}

// take removes and returns the loan for a request, or returns nil.
func (l *Loans) take(request message) *coldread.Loan {
	if request.opcode() != opRead {
		return nil
	}
	value, _ := l.byRequest.LoadAndDelete(request.unique())
	loan, _ := value.(*coldread.Loan)
	return loan
}

// Len returns the number of loans whose replies have not been written yet.
func (l *Loans) Len() (n int) {
	for range l.byRequest.Range {
		n++
	}
	return n
}
