package segments

import (
	"context"
	"errors"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/internal/volume/coldread"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// A reader whose upload is missing, archived or damaged continues with another upload of the same
// bytes. It only reads the store and changes nothing on the disk, so this also works on a mount
// that is paused or does not own its volume. RepairCopies makes the switch durable.

// fallback is the upload that reads of a segment use. It is immutable.
type fallback struct {
	of    marker.Record // the file's marker; the fallback applies only while that is unchanged
	from  marker.Record
	cause error // the last failure for which no other copy was found
}

// waitingRead is a read for which a broker's thread may wait. The zero value stands for a reader
// that may wait for as long as a request takes.
type waitingRead struct {
	f   *File
	buf []byte
	off int64
}

// runRequest runs a store request that the read needs after a failure, possibly more than once. It
// returns an error if the read could not wait for the request to finish.
func (r waitingRead) runRequest(ctx context.Context, request func(context.Context)) error {
	do := func(ctx context.Context) error {
		limited, cancel := context.WithTimeout(objstore.WithPriority(ctx, objstore.Waiting), storeCheckTimeout)
		defer cancel()
		request(limited)
		return context.Cause(ctx)
	}
	if r.f == nil {
		return do(ctx)
	}
	return r.f.v.cold.Wait(ctx, coldread.Request{Segment: &r.f.ensureUse().cold, Buf: r.buf, Off: r.off, Inode: r.f.inodeNumber}, do)
}

// withAnyCopy calls read with one upload of rec's segment after the other, until it succeeds or
// fails for a reason that another copy cannot fix. It returns the last error of read.
func (f *File) withAnyCopy(ctx context.Context, rec marker.Record, reader waitingRead, read func(from marker.Record) error) error {
	now := f.currentCopy(rec)
	var tried []marker.UploadID
	for {
		err := read(now.from)
		// The read policy repeats a recent failure without a request, so the same error is not a
		// new fault.
		if err == nil || !isUploadFault(err) || now.cause != nil && errors.Is(err, now.cause) {
			return err
		}
		f.v.repairer.suspect(f, rec, now.from, hasBadBytes(err))
		tried = append(tried, now.from.UploadID)
		next, ok := f.v.nextCopy(ctx, reader, rec, tried)
		if !ok {
			f.ensureUse().fallback.Store(&fallback{of: rec, from: now.from, cause: err})
			return err
		}
		now = fallback{of: rec, from: next}
		f.ensureUse().fallback.Store(&fallback{of: rec, from: next})
		f.ensureUse().cold.Forget()
	}
}

// hasBadBytes reports whether a read failed because the bytes from the store failed verification.
func hasBadBytes(err error) bool {
	return errors.Is(err, chunkcache.ErrBadObject) || errors.Is(err, errDigest) || errors.Is(err, remote.ErrCorrupt)
}

// isUploadFault reports whether a read failed because of its upload, while the store is reachable.
func isUploadFault(err error) bool {
	return hasBadBytes(err) || errors.Is(err, objstore.ErrNotFound) || errors.Is(err, objstore.ErrArchived) || errors.Is(err, objstore.ErrRange)
}

// nextCopy returns the best upload of a segment that is not in tried. An upload that is marked as
// damaged is the last resort. It can still be useful, because each batch is verified and the damage
// may be in other batches.
func (v *Volume) nextCopy(ctx context.Context, reader waitingRead, rec marker.Record, tried []marker.UploadID) (next marker.Record, ok bool) {
	copies, err := v.copiesOf(rec)
	if err != nil || !rec.Shared() {
		return next, false
	}
	var others []remote.Copy
	if reader.runRequest(ctx, func(ctx context.Context) { others, err = copies.Others(ctx, rec, tried...) }) != nil {
		return next, false // the next read tries again
	}
	if err != nil {
		v.log.Warn("cannot search for another copy of an unreadable object", "object", copies.Partition.Key(rec, storefmt.LogSuffix), "err", err)
	}
	if len(others) == 0 {
		return next, false
	}
	return others[0].Record, true
}

func (v *Volume) copiesOf(rec marker.Record) (remote.Copies, error) {
	partition, err := v.registry.Lookup(rec)
	return remote.Copies{Group: v.group, Partition: partition}, err
}
