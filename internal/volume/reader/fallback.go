package reader

import (
	"context"
	"errors"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// A reader whose upload is missing, archived or damaged continues with another upload of the same
// bytes. It only reads the store and changes nothing on the disk, so this also works on a mount
// that is paused or does not own its volume. The volume's repairer makes the switch durable.

// fallback is the upload that reads of a segment use. It is immutable.
type fallback struct {
	of    marker.Marker // the file's marker; the fallback applies only while that is unchanged
	from  marker.Marker
	cause error // the last failure for which no other copy was found
}

// waitingRead is a read for which a broker's thread may wait. The zero value stands for a reader
// that may wait for as long as a request takes.
type waitingRead struct {
	f   File
	buf []byte
	off int64
}

// requestTimeout limits a store request that a read needs after a failure.
const requestTimeout = 5 * time.Second

// runRequest runs a store request that a read needs after a failure, possibly more than once. It
// returns an error if the read could not wait for the request to finish.
func (r *Reader) runRequest(ctx context.Context, waiting waitingRead, request func(context.Context)) error {
	do := func(ctx context.Context) error {
		limited, cancel := context.WithTimeout(objstore.WithPriority(ctx, objstore.Waiting), requestTimeout)
		defer cancel()
		request(limited)
		return context.Cause(ctx)
	}
	f := waiting.f
	if f == nil {
		return do(ctx)
	}
	return r.opt.Cold.Wait(ctx, coldread.Request{Segment: &f.State().Cold, Buf: waiting.buf, Off: waiting.off}, do)
}

// currentCopy returns the upload that reads of rec's segment try first. s may be nil.
func (s *State) currentCopy(rec marker.Marker) fallback {
	if s != nil {
		if last := s.fallback.Load(); last != nil && last.of == rec {
			return *last
		}
	}
	return fallback{of: rec, from: rec}
}

// WithAnyCopy calls read with one upload of rec's segment after the other, until it succeeds or
// fails for a reason that another copy cannot fix. It returns the last error of read.
func (r *Reader) WithAnyCopy(ctx context.Context, f File, rec marker.Marker, read func(from marker.Marker) error) error {
	return r.withAnyCopy(ctx, f, rec, waitingRead{}, read)
}

// withAnyCopy is WithAnyCopy for a read for which a broker's thread may wait.
func (r *Reader) withAnyCopy(ctx context.Context, f File, rec marker.Marker, waiting waitingRead, read func(from marker.Marker) error) error {
	now := f.State().currentCopy(rec)
	var tried []marker.UploadID
	return remote.TryCopies(func() error { return read(now.from) }, func(fault error) bool {
		// The read policy repeats a recent failure without a request, so the same error is not a
		// new fault.
		if now.cause != nil && errors.Is(fault, now.cause) {
			return false
		}
		f.Suspect(rec, now.from, objstore.IsDamaged(fault))
		tried = append(tried, now.from.UploadID)
		next, ok := r.nextCopy(ctx, waiting, rec, tried)
		if !ok {
			if f.State().currentCopy(rec).from == now.from { // another reader may have had the time to find a copy
				f.State().fallback.Store(&fallback{of: rec, from: now.from, cause: fault})
			}
			return false
		}
		now = fallback{of: rec, from: next}
		f.State().fallback.Store(&fallback{of: rec, from: next})
		f.State().Cold.Forget()
		return true
	})
}

// nextCopy returns the best upload of a segment that is not in tried. An upload that is marked as
// damaged is the last resort. It can still be useful, because each batch is verified and the damage
// may be in other batches.
func (r *Reader) nextCopy(ctx context.Context, waiting waitingRead, rec marker.Marker, tried []marker.UploadID) (next marker.Marker, ok bool) {
	copies, err := r.CopiesOf(rec)
	if err != nil || !rec.Shared() {
		return next, false
	}
	var others []remote.Copy
	listOthers := func(ctx context.Context) { others, err = copies.Others(ctx, rec, tried...) }
	if r.runRequest(ctx, waiting, listOthers) != nil {
		return next, false // the next read tries again
	}
	if err != nil {
		r.opt.Log.Warn("cannot search for another copy of an unreadable object", "object", copies.Partition.Key(rec, bucket.LogSuffix), "err", err)
	}
	if len(others) == 0 {
		return next, false
	}
	return others[0].Marker, true
}

// CopiesOf returns the set of uploads that may have the same bytes as a marker's.
func (r *Reader) CopiesOf(rec marker.Marker) (remote.Copies, error) {
	partition, err := r.opt.Registry.Lookup(rec)
	return remote.Copies{Group: r.opt.Group, Partition: partition}, err
}
