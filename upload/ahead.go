package upload

import (
	"context"
	"time"

	"github.com/tierfs/tierfs/tier"
)

// nextProof is the proof of a lane's next segment, made while the segment before it is
// sent: the disk and the store then work at the same time. It only reads; the upload
// itself begins in the lane's turn. Methods may be called on nil, which is no proof.
type nextProof struct {
	s       tier.Segment
	changes int64 // of the file when the proof began
	cancel  context.CancelFunc
	ended   <-chan struct{}  // closed when the proof is canceled
	result  chan proofResult // gets one
}

// proofResult has a proof or an error.
type proofResult struct {
	proof *tier.Proof
	err   error
}

// proveNext begins to prove s, the segment behind one that is being sent. It returns nil
// if no upload may begin now, or if s is left to other volumes.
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

// wait returns the proof when it is ready.
func (h *nextProof) wait() (*tier.Proof, error) {
	select {
	case r := <-h.result:
		return r.proof, r.err
	case <-h.ended:
		return nil, context.Canceled
	}
}

// drop cancels the proof and closes what it has open.
func (h *nextProof) drop() {
	if h != nil {
		h.cancel()
	}
}

// takeProof returns the proof that was made earlier, when it is ready.
func (a *attempt) takeProof() (*tier.Proof, error) {
	proof, next := a.proved, a.proof
	a.proved, a.proof = nil, nil
	if proof != nil {
		return proof, nil
	}
	return next.wait()
}
