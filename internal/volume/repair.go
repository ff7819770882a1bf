package volume

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/internal/volume/reader"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/alert"
)

// These are the backoffs before the same segment is examined again. The backoff is longer after a
// download, so that a reader that keeps failing does not cause one download after another.
const (
	suspectBackoff  = time.Minute
	verifiedBackoff = time.Hour
)

// A Repairer examines the uploads from which a read has failed, and replaces the bad ones. A failed
// read is only a suspicion, because a faulty network or a wrong index looks like a damaged object.
// Telling them apart takes a download of the whole segment, which runs in the background.
//
// For example, replicas have stored the same segment twice, as the shared uploads A and B. This
// volume has evicted the segment, and its marker names A:
//
//  1. A read from A finds a wrong checksum. The reader calls suspect, and continues with B.
//  2. Repair downloads A. If its digest is wrong, Repair marks A as damaged in the store, so that
//     no other replica gives up its local copy for it.
//  3. Repair takes a reference on B, and makes the marker name B (switch_copy.go). Until then,
//     nothing keeps the other replicas from deleting B.
type Repairer struct {
	transfers *Transfers
	markers   *markerSteps
	disk      *disk.Disk
	reader    *reader.Reader
	owner     *ownership.Manager
	registry  *backing.Registry
	deletions *deletion.Queue
	store     *bucket.Bucket
	log       *slog.Logger

	mu    sync.Mutex // guards files; a leaf lock
	files map[*File]*suspicion
}

// A suspicion collects the failures that readers have reported for one segment.
type suspicion struct {
	rec     marker.Marker   // the segment's marker at the time of the failures
	corrupt []marker.Marker // the uploads that have returned wrong bytes: rec, or other copies
	pending bool            // false if the entry was examined and remains only for its backoff
	due     time.Time       // the end of the backoff
}

// Repair examines the suspected segments that are due. Failures are logged, and retried after a
// backoff. It returns when it should be called again, or the zero time if no call is needed before
// [deletion.Queue.C] receives.
func (r *Repairer) Repair(ctx context.Context, now time.Time) time.Time {
	ctx = objstore.WithPriority(ctx, objstore.Housekeeping)

	for ctx.Err() == nil {
		f, s, next := r.takeDue(now)
		if f == nil {
			return next
		}

		// A segment that has got another marker since needs no repair. A corrupt upload must
		// still be marked, because other replicas may rely on it.
		current, _ := f.Record()
		if current != s.rec && len(s.corrupt) == 0 {
			continue
		}

		examine := r.examinePrivate
		if s.rec.Shared() {
			examine = r.examineShared
		}
		longBackoff, err := examine(ctx, f, s)
		if longBackoff {
			r.postpone(f, now.Add(verifiedBackoff))
		}
		if err != nil && ctx.Err() == nil {
			r.retryLater(f, s, err)
		}
	}
	return time.Time{}
}

// examineShared verifies the reported copies of a shared segment, and replaces the segment's own
// upload if that is unusable. longBackoff is set, also with an error, if a download has ended
// without proof of damage, so that the next examination would download the same object again.
func (r *Repairer) examineShared(ctx context.Context, f *File, s suspicion) (longBackoff bool, err error) {
	copies, err := r.reader.CopiesOf(s.rec)
	if err != nil {
		return false, err
	}

	// A repair writes to the store, which a copied disk must not do. The check also fails in a
	// wrong store, where every upload would seem to be missing.
	if err := r.owner.Check(ctx); err != nil {
		return false, err
	}

	// It takes no download to see that an upload is missing, archived or already marked.
	ownCondition, err := copies.Condition(ctx, s.rec)
	if err != nil {
		return false, err
	}

	for _, upload := range s.corrupt {
		condition, err := copies.Verify(ctx, upload) // marks the upload if its digest is wrong
		if err != nil {
			return longBackoff || errors.Is(err, remote.ErrUnstable), err
		}
		if upload.UploadID == s.rec.UploadID {
			ownCondition = condition
		}

		switch condition {
		case remote.Usable:
			longBackoff = true
		case remote.BadSidecar: // the data is intact, and can be read without an index
			longBackoff = true
			r.reader.DropIndexes(&f.ensureUse().read, upload)
		case remote.Damaged:
			key := copies.Partition.Key(upload, bucket.LogSuffix)
			r.log.Error("an object is damaged in the store", "object", key, alert.Event())
		}
	}

	_, err = r.replaceUpload(ctx, f, s.rec, ownCondition)
	return longBackoff, err
}

// examinePrivate handles wrong bytes from an upload that is not shared. It has no other copy, so
// only one cause can be repaired: a bad index, which makes reads look for batches at the wrong
// positions of an intact object. longBackoff may be set together with an error.
func (r *Repairer) examinePrivate(ctx context.Context, f *File, s suspicion) (longBackoff bool, err error) {
	partition, err := r.registry.Lookup(s.rec)
	if err != nil {
		return false, err
	}
	if s.rec.Flags&marker.FlagBlockChecksums != 0 { // its reads use no index
		return false, nil
	}
	upload := remote.Of(partition, s.rec)

	// Check the small index first. If it is intact, a download of the segment could fix nothing.
	indexIntact, err := upload.VerifyIndex(ctx, r.store)
	if err != nil {
		return false, err
	}
	if indexIntact {
		return false, nil
	}

	dataIntact, err := upload.Verify(ctx, r.store)
	if objstore.IsObjectFault(err) { // such as a missing object, which no retry brings back
		return false, nil
	}
	if dataIntact {
		r.reader.DropIndexes(&f.ensureUse().read, s.rec)
	}
	return true, err
}

// retryLater queues a suspicion again after its examination has failed. The reader may have moved
// on to another copy, and would then never repeat its report.
func (r *Repairer) retryLater(f *File, s suspicion, cause error) {
	// A refusal is no fault. For example, the segment is just being evicted.
	if _, refused := errors.AsType[*Refused](cause); !refused {
		key, _ := r.registry.Key(s.rec, bucket.LogSuffix) // if the lookup fails, cause says so
		r.log.Warn("cannot repair a segment whose object is unreadable; retrying", "object", key, "err", cause)
	}

	r.suspect(f, s.rec, s.rec, false)
	for _, upload := range s.corrupt {
		r.suspect(f, s.rec, upload, true)
	}
}

// suspect queues a segment for Repair. rec is its marker, and from is the upload whose read has
// failed. badBytes says that the upload has returned wrong bytes, as opposed to none.
func (r *Repairer) suspect(f *File, rec, from marker.Marker, badBytes bool) {
	if !rec.Shared() && !badBytes { // nothing can replace a missing private upload
		return
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if r.files == nil {
		r.files = map[*File]*suspicion{}
	}

	// The reports and the backoff of an earlier marker do not apply to a new one.
	s := r.files[f]
	if s == nil || s.rec != rec {
		s = &suspicion{rec: rec}
		r.files[f] = s
	}

	if badBytes && !slices.Contains(s.corrupt, from) {
		s.corrupt = append(s.corrupt, from)
	}
	s.pending = true
	r.deletions.Wake() // the loop that deletes objects also calls Repair
}

// takeDue returns a suspicion that is due, and leaves an empty one with a backoff in its place. If
// none is due, f is nil, and next is when the first one will be, or zero.
func (r *Repairer) takeDue(now time.Time) (f *File, taken suspicion, next time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()

	// Forget the segments whose backoff has ended without a new report.
	maps.DeleteFunc(r.files, func(_ *File, s *suspicion) bool { return !s.pending && !s.due.After(now) })

	for f, s := range r.files {
		if !s.pending {
			continue
		}
		if !s.due.After(now) {
			taken = *s
			*s = suspicion{rec: s.rec, due: now.Add(suspectBackoff)}
			return f, taken, time.Time{}
		}
		if next.IsZero() || s.due.Before(next) {
			next = s.due
		}
	}
	return nil, suspicion{}, next
}

// postpone keeps a segment from being examined before due.
func (r *Repairer) postpone(f *File, due time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if s := r.files[f]; s != nil {
		s.due = due
	}
}
