package coldread

import (
	"context"

	"github.com/tierfs/tierfs/chunkcache"
)

// A Lender lends the buffers of its downloads. *chunkcache.Cache implements it.
type Lender interface {
	Borrow(o chunkcache.Object, off int64, n int) (data []byte, release func())
	ReadOrBorrow(ctx context.Context, o chunkcache.Object, p []byte, off int64) (data []byte, release func(), err error)
}

// A Loan lets [Policy.Read] return the bytes of a download where they are, which saves a copy.
type Loan struct {
	// Data replaces the content of the reader's buffer, unless it is nil. The reader must not change
	// it, and must call Release when it has used it.
	Data    []byte
	Release func()

	buf []byte
}

type loanKey struct{}

// WithLoan returns a context in which a read of all of buf may be answered by the loan. buf must not
// be empty.
func WithLoan(ctx context.Context, buf []byte) (context.Context, *Loan) {
	loan := &Loan{buf: buf}
	return context.WithValue(ctx, loanKey{}, loan), loan
}

// loanFor returns the loan in ctx if it may answer a read, and otherwise nil.
func (p *Policy) loanFor(ctx context.Context, r Request) *Loan {
	loan, _ := ctx.Value(loanKey{}).(*Loan)
	isForRead := loan != nil && len(loan.buf) == len(r.Buf) && &loan.buf[0] == &r.Buf[0]
	if !isForRead || loan.Data != nil || p.opt.Lender == nil {
		return nil
	}
	return loan
}

// borrow reports whether it has answered a read with the loan in ctx, without waiting.
func (p *Policy) borrow(ctx context.Context, r Request) bool {
	loan := p.loanFor(ctx, r)
	if loan == nil {
		return false
	}
	loan.Data, loan.Release = p.opt.Lender.Borrow(r.Object, r.Off, len(r.Buf))
	return loan.Data != nil
}

// readOrBorrow waits for the bytes of a read, and answers it with the loan in ctx if it can.
func (p *Policy) readOrBorrow(ctx context.Context, r Request) (err error) {
	loan := p.loanFor(ctx, r)
	if loan == nil {
		return p.opt.Cache.ReadAt(ctx, r.Object, r.Buf, r.Off)
	}
	loan.Data, loan.Release, err = p.opt.Lender.ReadOrBorrow(ctx, r.Object, r.Buf, r.Off)
	return err
}
