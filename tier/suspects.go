package tier

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// The backoff before the same segment is examined again. It is longer once the segment has been
// downloaded in vain, so that a reader that keeps failing does not cause one download after another.
const (
	suspectBackoff  = time.Minute
	verifiedBackoff = time.Hour
)

// suspects are the segments of which a read failed because of their upload. The zero value is empty.
type suspects struct {
	mu    sync.Mutex
	files map[*File]*suspicion

	// noSums has, by the key of a damaged segment, when its block checksums could not be rebuilt.
	noSums sync.Map
}

// suspicion is what readers have reported about one segment.
type suspicion struct {
	rec     marker.Record
	corrupt []marker.Record // uploads whose bytes failed verification in a read
	pending bool            // false: it was examined, and is kept only for its backoff
	due     time.Time
}

// suspect queues a segment for RepairCopies after a read from the upload from has failed.
func (v *Volume) suspect(f *File, rec, from marker.Record, badBytes bool) {
	if !rec.Shared() && !badBytes {
		return
	}
	v.suspects.mu.Lock()
	defer v.suspects.mu.Unlock()
	if v.suspects.files == nil {
		v.suspects.files = map[*File]*suspicion{}
	}
	s := v.suspects.files[f]
	if s == nil || s.rec != rec {
		s = &suspicion{rec: rec}
		v.suspects.files[f] = s
	}
	if badBytes && !slices.Contains(s.corrupt, from) {
		s.corrupt = append(s.corrupt, from)
	}
	s.pending = true
	v.deletions.Wake()
}

// take returns a suspicion that is due, or a nil file and when the next one is due.
func (q *suspects) take(now time.Time) (f *File, taken suspicion, next time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	maps.DeleteFunc(q.files, func(_ *File, s *suspicion) bool { return !s.pending && !s.due.After(now) })
	for f, s := range q.files {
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
func (q *suspects) postpone(f *File, due time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if s := q.files[f]; s != nil {
		s.due = due
	}
}

// RepairCopies examines the segments of which a read has failed because of their upload. It marks
// a shared upload whose stored bytes are damaged, and switches the segment to another copy. It logs
// what fails, and returns when to call it again; zero: not before [Volume.RetireC] fires.
func (v *Volume) RepairCopies(ctx context.Context, now time.Time) time.Time {
	ctx = objstore.WithPriority(ctx, objstore.Housekeeping)
	for ctx.Err() == nil {
		f, s, next := v.suspects.take(now)
		if f == nil {
			return next
		}
		if rec, _ := f.Record(); rec != s.rec && len(s.corrupt) == 0 {
			continue
		}
		intact, err := v.examine(ctx, f, s)
		if intact {
			v.suspects.postpone(f, now.Add(verifiedBackoff))
		}
		if err == nil || ctx.Err() != nil {
			continue
		}
		if _, refused := errors.AsType[*Refused](err); !refused {
			key, _ := v.key(s.rec, source.LogSuffix) // err says so if the record has none
			v.log.Warn("cannot repair a segment whose object is unreadable; retrying", "object", key, "err", err)
		}
		v.suspect(f, s.rec, s.rec, false)
		for _, from := range s.corrupt {
			v.suspect(f, s.rec, from, true)
		}
	}
	return time.Time{}
}

// examine verifies what readers have reported about a segment, and repairs it if it can. intact
// reports that an upload was downloaded and that its segment had the right digest.
func (v *Volume) examine(ctx context.Context, f *File, s suspicion) (intact bool, err error) {
	if !s.rec.Shared() {
		return v.examinePrivate(ctx, f, s.rec)
	}
	copies, err := v.copiesOf(s.rec)
	if err == nil {
		err = v.CheckOwner(ctx)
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
			return intact || errors.Is(err, source.ErrUnstable), err
		}
		intact = intact || condition <= source.BadSidecar
		if from.UploadID == s.rec.UploadID {
			own = condition
		}
		switch condition {
		case source.Damaged:
			v.log.Error("an object is damaged in the store", "object", copies.Partition.Key(from, source.LogSuffix))
		case source.BadSidecar:
			v.dropIndexes(f, from)
		}
	}
	_, err = v.replaceUpload(ctx, f, s.rec, own)
	return intact, err
}

// examinePrivate handles bad bytes from an upload that has no other copies. Only an index can be
// replaced then.
func (v *Volume) examinePrivate(ctx context.Context, f *File, rec marker.Record) (downloaded bool, err error) {
	partition, err := v.registration(rec)
	if err != nil || rec.Flags&marker.FlagSums != 0 {
		return false, err
	}
	if intact, err := partition.VerifyIndex(ctx, v.opt.Store, rec); intact || err != nil {
		return false, err
	}
	intact, err := partition.VerifySegment(ctx, v.opt.Store, rec)
	if isUploadFault(err) {
		return false, nil
	}
	if intact {
		v.dropIndexes(f, rec)
	}
	return true, err
}

// dropIndexes makes reads of an upload use no index. Its segment has the right digest, so the index
// that the failed read used is wrong, and the uploaded one is not usable either.
func (v *Volume) dropIndexes(f *File, from marker.Record) {
	f.used().unindexed.Store(uint64(from.UploadID))
	f.used().object.Store(nil)
	v.uncache(from)
	f.used().cold.Forget()
}
