package coldread

import "context"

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

// borrow reports whether it has answered a read with the loan in ctx.
func (p *Policy) borrow(ctx context.Context, r Request) bool {
	loan, _ := ctx.Value(loanKey{}).(*Loan)
	isForRead := loan != nil && len(loan.buf) == len(r.Buf) && &loan.buf[0] == &r.Buf[0]
	if !isForRead || p.opt.Borrow == nil || r.mayBeFailedFolio() {
		return false
	}
	loan.Data, loan.Release = p.opt.Borrow(r.Object, r.Off, len(r.Buf))
	return loan.Data != nil
}
