package upload

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/stall"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/upload/flow"
)

// attempt is the upload of one segment. When the store fails, the attempt is retried with the same
// keys and bytes. An outage therefore costs neither a second verification of the segment nor a
// tombstone for each try.
type attempt struct {
	p           *volume.Partition
	s           volume.Segment
	changes     int64             // the file's change count when the attempt began
	verified    *volume.Verified  // set while the upload waits for the store's permission to begin
	upload      *volume.Upload    // nil until prepared
	sent        []bool            // whether each of the upload's objects was put and verified
	activity    activity          // of the current try
	urgency     *objstore.Urgency // of the current try
	queued      time.Duration     // how long the current try has waited to join the uplink
	sequence    int               // the queue's begun when the current try started
	urgent      bool              // an eviction waits for the upload
	skipStagger bool              // upload without waiting for the stagger delay
}

// isOf reports whether the attempt uploads the current content of s.
func (a *attempt) isOf(s volume.Segment) bool {
	return a.s.File == s.File && a.s.Start == s.Start && a.changes == s.File.Changes()
}

// abort abandons the upload. The garbage collector deletes the objects that were already put.
func (a *attempt) abort() error {
	if a.verified != nil {
		a.verified.Close()
		a.verified = nil
	}
	if a.upload == nil {
		return nil
	}
	defer a.close()
	return a.upload.Abort()
}

func (a *attempt) close() {
	a.upload.Close()
	a.upload = nil
}

// result is the outcome of an attempt.
type result struct {
	q              *partitionQueue
	a              *attempt
	err            error
	took           time.Duration
	store          bool                      // the store failed; the attempt can be resumed
	claimed        time.Time                 // expiry of another volume's claim on the same bytes, or zero
	staggeredUntil time.Time                 // end of the stagger delay that postponed the upload, or zero
	prepared       bool                      // the upload had begun
	marker         marker.Marker             // the upload's marker
	adopted        bool                      // another volume had uploaded the same bytes
	unverified     *volume.VerificationError // why the segment failed verification; nil if it passed
}

// runAttempt prepares, sends and commits an upload. After a failure the attempt keeps its
// upload only if result.store is set; otherwise it has been aborted.
func (u *uploader) runAttempt(ctx context.Context, q *partitionQueue, a *attempt) (r result) {
	began := time.Now()
	ctx = u.paced(ctx, a)
	r = result{q: q, a: a}
	a.queued = 0
	defer func() {
		r.took = time.Since(began) - a.queued
		if permanent(r.err) { // another replica may be able to upload the segment
			u.b.volume.Transfers.ReleaseClaim(ctx, a.p, a.s)
		}
	}()
	r.staggeredUntil = u.staggeredUntil(a)
	if !r.staggeredUntil.IsZero() {
		return r
	}
	if a.upload == nil {
		up, err := u.prepare(ctx, a)
		if err != nil {
			r.err = err
			u.keepVerified(ctx, &r)
			return r
		}
		a.upload = up
		a.sent = nil
	}
	r.prepared = true
	r.marker = a.upload.Record
	r.unverified = a.upload.Anomaly
	u.noteSending(q)
	a.activity.touch()
	r.err = u.send(ctx, a)
	if r.err == nil {
		r.adopted = len(a.upload.Objects) == 0
		r.err = a.upload.Commit()
		a.close()
		return r
	}
	r.err = volume.SendError(a.upload, r.err)
	r.claimed = claimedUntil(r.err)
	r.store = ctx.Err() == nil && r.claimed.IsZero() && !permanent(r.err)
	if !r.store {
		if err := a.abort(); err != nil {
			r.err = fmt.Errorf("%w; its upload intent remains until the next mount: %v", r.err, err)
		}
	}
	return r
}

// staggeredUntil returns the time until which a new attempt must leave its segment to the other
// volumes that have it. It returns the zero time if the upload can begin.
func (u *uploader) staggeredUntil(a *attempt) (until time.Time) {
	if a.skipStagger || a.upload != nil || a.verified != nil {
		return time.Time{}
	}
	if until = u.staggerEnd(a.p, a.s); !until.After(time.Now()) {
		return time.Time{}
	}
	return until
}

// staggerEnd returns the end of this volume's stagger delay for a segment that other volumes also
// have. The time is in the past if there are no such volumes.
func (u *uploader) staggerEnd(p *volume.Partition, s volume.Segment) time.Time {
	delay := u.b.volume.Transfers.StaggerDelay(p, s)
	if delay == 0 || p.Compacted() { // the manifest of a compacted partition waits for all its uploads
		return time.Time{}
	}
	use, err := s.File.Usage()
	if err != nil || use.Modified.After(time.Now()) {
		return time.Time{}
	}
	return use.Modified.Add(delay)
}

// prepare begins the upload, and uses an earlier verification if there is one. If that leads to a
// refusal, prepare verifies the segment again, because the reason may no longer apply.
func (u *uploader) prepare(ctx context.Context, a *attempt) (*volume.Upload, error) {
	if verified := a.verified; verified != nil {
		a.verified = nil
		up, err := u.begin(ctx, a, verified)
		if _, refused := errors.AsType[*volume.Refused](err); !refused {
			return up, err
		}
	}
	verified, err := u.b.volume.Transfers.Verify(ctx, a.p, a.s)
	if err != nil {
		return nil, err
	}
	return u.begin(ctx, a, verified)
}

// begin begins the upload of a verified segment, unless the store shows that another volume is
// uploading it. The attempt keeps verified until the store allows the upload.
func (u *uploader) begin(ctx context.Context, a *attempt, verified *volume.Verified) (*volume.Upload, error) {
	a.activity.touch() // the try waits for the store from here on
	checkCtx, cancel := u.withTimeout(ctx)
	defer cancel()
	if err := verified.FindOrClaim(checkCtx); err != nil {
		a.verified = verified
		return nil, err
	}
	a.activity.pause() // encoding needs only the local disk
	if err := verified.Encode(ctx); err != nil {
		verified.Close()
		return nil, err
	}
	return verified.Begin()
}

// withTimeout returns a context that ends after Options.SegmentTimeout without progress.
func (u *uploader) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return stall.WithTimeout(ctx, u.b.opt.SegmentTimeout, stall.MinRate)
}

// send puts each object and verifies it in the store. The sidecar object is sent first, so that no
// listing shows a segment without its sidecar files.
func (u *uploader) send(ctx context.Context, a *attempt) error {
	features := u.b.opt.Features()
	if a.upload.Record.Shared() {
		if err := u.addReference(ctx, a, features); err != nil {
			return err
		}
	}
	if len(a.sent) != len(a.upload.Objects) {
		a.sent = make([]bool, len(a.upload.Objects))
	}
	for i := range a.upload.Objects { // the segment is the last object
		if a.sent[i] {
			continue
		}
		if err := u.sendObject(ctx, a, i, features); err != nil {
			return err
		}
	}
	return nil
}

// addReference writes this volume's reference, which keeps other volumes from deleting the shared
// object, regardless of which volume uploads it.
func (u *uploader) addReference(ctx context.Context, a *attempt, features objstore.Features) error {
	opt := &u.b.opt
	ctx, cancel := u.withTimeout(ctx)
	defer cancel()

	if !opt.VerifyAlways {
		return a.upload.Reference(ctx, nil)
	}
	return a.upload.Reference(ctx, func(ctx context.Context, o volume.UploadObject) error {
		return objstore.Verify(ctx, a.activity.observe(opt.Store), o.Key, o.Body, features, true)
	})
}

func (u *uploader) sendObject(ctx context.Context, a *attempt, i int, features objstore.Features) error {
	opt := &u.b.opt
	o := a.upload.Objects[i]
	put := objstore.PutOptions{IfAbsent: opt.ConditionalWrites && features.ConditionalPut, Metadata: o.Metadata}
	if o.Log {
		put.StorageClass = opt.StorageClass
	}
	body := o.Body
	body.R, body.Unlimited = flow.Throttle(ctx, u.limiter, body.R), body.R
	if o.Log {
		body.R = flow.Count(body.R, &u.flow.sent, float64(a.upload.Record.Size)/float64(body.Size))
	}

	store := a.activity.observe(opt.Store)
	if o.Log && body.Size >= minScheduledSize {
		a.activity.pause() // the try waits for older uploads, not for the store
		began := time.Now()
		sender, err := u.link.join(ctx, body)
		a.queued = time.Since(began)
		if err != nil {
			return err
		}
		defer sender.leave()
		body.R = sender
		store = scheduledStore{store, sender, &a.activity}
		a.activity.touch()
	}

	ctx, cancel := u.withTimeout(ctx)
	defer cancel()
	if err := objstore.PutVerified(ctx, store, o.Key, body, put, features, opt.VerifyAlways); err != nil {
		if errors.Is(err, objstore.ErrTooLarge) { // the probe's object was too small to detect this limit
			return fmt.Errorf("%w (it has %d bytes)", err, o.Body.Size)
		}
		return err
	}
	a.sent[i] = true
	return nil
}

// keepVerified decides whether an attempt that could not begin keeps its verification result for
// the next try.
func (u *uploader) keepVerified(ctx context.Context, r *result) {
	if r.a.verified == nil {
		return
	}
	r.claimed = claimedUntil(r.err)
	r.store = ctx.Err() == nil && r.claimed.IsZero() && !permanent(r.err)
	switch {
	case !r.claimed.IsZero():
		r.a.verified.CloseFiles()
	case !r.store:
		_ = r.a.abort() // cannot fail, because there is no upload
	}
}

// claimedUntil returns when another volume's claim on the segment expires. It returns the zero time
// if err does not report such a claim.
func claimedUntil(err error) time.Time {
	if c, ok := errors.AsType[*share.ClaimedError](err); ok {
		return c.Until
	}
	return time.Time{}
}

// permanent reports whether another try with the same bytes and keys must fail too,
// because the file has changed since the attempt began or cannot be read.
func permanent(err error) bool {
	if _, refused := errors.AsType[*volume.Refused](err); refused {
		return true
	}
	for _, e := range []error{objstore.ErrChecksum, objstore.ErrExists, objstore.ErrInvalid, unix.EIO, unix.ESTALE} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}
