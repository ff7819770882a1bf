package upload

import (
	"context"
	"time"

	"github.com/tierfs/tierfs/tier"
)

// nextVerification is the verification of a queue's next segment. It runs while the previous
// segment is sent, so that the disk and the store work in parallel. It only reads; the upload
// itself begins when the queue is dispatched. isOf and drop may be called on nil.
type nextProof struct {
	s       tier.Segment
	changes int64 // the file's change count when verification began
	cancel  context.CancelFunc
	ended   <-chan struct{}  // closed when the verification is canceled
	result  chan proofResult // delivers a single result
}

// verifyResult is the outcome of a verification: a [tier.Proof] or an error.
type proofResult struct {
	proof *tier.Proof
	err   error
}

// verifyNext starts to verify s, the successor of a segment that is being sent. It returns nil if
// no upload may begin now, or if the stagger delay of s has not ended.
func (u *uploader) proveNext(ctx context.Context, p *tier.Partition, s tier.Segment) *nextProof {
	if ctx.Err() != nil || !u.b.mayAct() || u.turnOf(p, s).After(time.Now()) {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	h := &nextProof{s: s, changes: s.File.Changes(), cancel: cancel, ended: ctx.Done(), result: make(chan proofResult)}
	u.proofs.Go(func() {
		defer cancel()
		proof, err := u.b.opt.Volume.Prove(ctx, p, s)
		select {
		case h.result <- proofResult{proof, err}:
		case <-ctx.Done():
			if err == nil {
				proof.Close()
			}
		}
	})
	return h
}

func (h *nextProof) isOf(s tier.Segment) bool {
	return h != nil && h.s.File == s.File && h.s.Start == s.Start && h.s.Next == s.Next && h.changes == s.File.Changes()
}

// wait waits for the verification and returns its result.
func (h *nextProof) wait() (*tier.Proof, error) {
	select {
	case r := <-h.result:
		return r.proof, r.err
	case <-h.ended:
		return nil, context.Canceled
	}
}

// drop cancels the verification and closes its files.
func (h *nextProof) drop() {
	if h != nil {
		h.cancel()
	}
}

// takeVerified returns the result of the verification that was started earlier, and waits for it if
// necessary.
func (a *attempt) takeProof() (*tier.Proof, error) {
	proof, next := a.proved, a.proof
	a.proved, a.proof = nil, nil
	if proof != nil {
		return proof, nil
	}
	return next.wait()
}
