package upload

import (
	"context"
	"time"

	"github.com/tierfs/tierfs/internal/volume/segments"
	"github.com/tierfs/tierfs/tier"
)

// nextVerification is the verification of a queue's next segment. It runs while the previous
// segment is sent, so that the disk and the store work in parallel. It only reads; the upload
// itself begins when the queue is dispatched. isOf and drop may be called on nil.
type nextVerification struct {
	s       tier.Segment
	changes int64 // the file's change count when verification began
	cancel  context.CancelFunc
	ended   <-chan struct{}   // closed when the verification is canceled
	result  chan verifyResult // delivers a single result
}

// verifyResult is the outcome of a verification: a [segments.Verified] or an error.
type verifyResult struct {
	verified *segments.Verified
	err      error
}

// verifyNext starts to verify s, the successor of a segment that is being sent. It returns nil if
// no upload may begin now, or if the stagger delay of s has not ended.
func (u *uploader) verifyNext(ctx context.Context, p *tier.Partition, s tier.Segment) *nextVerification {
	if ctx.Err() != nil || !u.b.mayAct() || u.staggerEnd(p, s).After(time.Now()) {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	v := &nextVerification{s: s, changes: s.File.Changes(), cancel: cancel, ended: ctx.Done(), result: make(chan verifyResult)}
	u.verifiers.Go(func() {
		defer cancel()
		verified, err := u.b.volume.Transfers.Verify(ctx, p, s)
		select {
		case v.result <- verifyResult{verified, err}:
		case <-ctx.Done():
			if err == nil {
				verified.Close()
			}
		}
	})
	return v
}

func (v *nextVerification) isOf(s tier.Segment) bool {
	return v != nil && v.s.File == s.File && v.s.Start == s.Start && v.s.Next == s.Next && v.changes == s.File.Changes()
}

// wait waits for the verification and returns its result.
func (v *nextVerification) wait() (*segments.Verified, error) {
	select {
	case r := <-v.result:
		return r.verified, r.err
	case <-v.ended:
		return nil, context.Canceled
	}
}

// drop cancels the verification and closes its files.
func (v *nextVerification) drop() {
	if v != nil {
		v.cancel()
	}
}

// takeVerified returns the result of the verification that was started earlier, and waits for it if
// necessary.
func (a *attempt) takeVerified() (*segments.Verified, error) {
	verified := a.verified
	next := a.verifying
	a.verified = nil
	a.verifying = nil
	if verified != nil {
		return verified, nil
	}
	return next.wait()
}
