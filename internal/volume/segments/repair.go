package segments

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/base/alert"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/objread"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/internal/volume/reader"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// These are the backoffs before the same segment is examined again. The backoff is longer after a
// download has found the segment intact, so that a reader that keeps failing does not cause one
// download after another.
const (
	suspectBackoff  = time.Minute
	verifiedBackoff = time.Hour
)

// A Repairer queues the segments whose upload has made a read fail, and examines and repairs them
// in the background.
type Repairer struct {
	transfers *Transfers
	markers   *markerSteps
	disk      *disk.Disk
	reader    *reader.Reader
	owner     *ownership.Manager
	registry  *backing.Registry
	deletions *deletion.Queue
	store     objstore.Store
	log       *slog.Logger

	mu    sync.Mutex // guards files; a leaf lock
	files map[*File]*suspicion
}

// A suspicion collects the failures that readers have reported for one segment.
type suspicion struct {
	rec     marker.Marker
	corrupt []marker.Marker // uploads whose bytes failed verification in a read
	pending bool            // false if the entry was examined and remains only for its backoff
	due     time.Time
}

// suspect queues a segment for Repair after a read from the upload from has failed.
func (r *Repairer) suspect(f *File, rec, from marker.Marker, badBytes bool) {
	if !rec.Shared() && !badBytes {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.files == nil {
		r.files = map[*File]*suspicion{}
	}
	s := r.files[f]
	if s == nil || s.rec != rec {
		s = &suspicion{rec: rec}
		r.files[f] = s
	}
	if badBytes && !slices.Contains(s.corrupt, from) {
		s.corrupt = append(s.corrupt, from)
	}
	s.pending = true
	r.deletions.Wake()
}

// take returns a suspicion that is due. If there is none, f is nil and next is when the next one is
// due.
func (r *Repairer) take(now time.Time) (f *File, taken suspicion, next time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.files, func(_ *File, s *suspicion) bool { return !s.pending && !s.due.After(now) })
	for f, s := range r.files {
		if !s.due.After(now) {
			taken = *s
			*s = suspicion{rec: s.rec, due: now.Add(suspectBackoff)}
			return f, taken, time.Time{}
		}
		if s.pending && (next.IsZero() || s.due.Before(next)) {
			next = s.due
		}
	}
	return nil, taken, next
}

// postpone keeps a segment from being examined before due.
func (r *Repairer) postpone(f *File, due time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s := r.files[f]; s != nil {
		s.due = due
	}
}

// Repair examines the segments whose upload has made a read fail. It marks a shared upload
// whose data is damaged, and switches the segment to another copy. Failures are only logged. It
// returns when it should be called again, or the zero time if no call is needed before
// [deletion.Queue.C] receives.
func (r *Repairer) Repair(ctx context.Context, now time.Time) time.Time {
	ctx = objstore.WithPriority(ctx, objstore.Housekeeping)
	for ctx.Err() == nil {
		f, s, next := r.take(now)
		if f == nil {
			return next
		}
		if rec, _ := f.Record(); rec != s.rec && len(s.corrupt) == 0 {
			continue
		}
		intact, err := r.examine(ctx, f, s)
		if intact {
			r.postpone(f, now.Add(verifiedBackoff))
		}
		if err == nil || ctx.Err() != nil {
			continue
		}
		if _, refused := errors.AsType[*Refused](err); !refused {
			key, _ := r.registry.Key(s.rec, storefmt.LogSuffix) // if the lookup fails, err already says so
			r.log.Warn("cannot repair a segment whose object is unreadable; retrying", "object", key, "err", err)
		}
		r.suspect(f, s.rec, s.rec, false)
		for _, from := range s.corrupt {
			r.suspect(f, s.rec, from, true)
		}
	}
	return time.Time{}
}

// examine verifies the failures that readers have reported for a segment, and repairs the segment
// if it can. intact is set if an upload was downloaded and its segment had the right digest.
func (r *Repairer) examine(ctx context.Context, f *File, s suspicion) (intact bool, err error) {
	if !s.rec.Shared() {
		return r.examinePrivate(ctx, f, s.rec)
	}
	copies, err := r.reader.CopiesOf(s.rec)
	if err == nil {
		err = r.owner.Check(ctx)
	}
	if err != nil {
		return false, err
	}
	own, err := copies.Condition(ctx, s.rec)
	if err != nil {
		return false, err
	}
	for _, from := range s.corrupt {
		condition, err := copies.Verify(ctx, from)
		if err != nil {
			return intact || errors.Is(err, remote.ErrUnstable), err
		}
		intact = intact || condition <= remote.BadSidecar
		if from.UploadID == s.rec.UploadID {
			own = condition
		}
		switch condition {
		case remote.Damaged:
			r.log.Error("an object is damaged in the store", "object", copies.Partition.Key(from, storefmt.LogSuffix), alert.Event())
		case remote.BadSidecar:
			r.reader.DropIndexes(&f.ensureUse().read, from)
		}
	}
	_, err = r.replaceUpload(ctx, f, s.rec, own)
	return intact, err
}

// examinePrivate handles corrupt data from an upload that is not shared. Such an upload has no
// other copies, so only a bad index can be worked around.
func (r *Repairer) examinePrivate(ctx context.Context, f *File, rec marker.Marker) (downloaded bool, err error) {
	partition, err := r.registry.Lookup(rec)
	if err != nil || rec.Flags&marker.FlagBlockChecksums != 0 {
		return false, err
	}
	if intact, err := remote.Of(partition, rec).VerifyIndex(ctx, r.store); intact || err != nil {
		return false, err
	}
	intact, err := remote.Of(partition, rec).Verify(ctx, r.store)
	if objread.IsObjectFault(err) {
		return false, nil
	}
	if intact {
		r.reader.DropIndexes(&f.ensureUse().read, rec)
	}
	return true, err
}
