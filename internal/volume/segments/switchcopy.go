package segments

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/base/alert"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
)

// replaceUpload makes a segment independent of its shared upload, whose condition is own, and
// reports whether it did. A local segment is uploaded again, which adopts a good copy if there is
// one. An evicted segment switches to another copy.
func (v *Volume) replaceUpload(ctx context.Context, f *File, rec marker.Record, own remote.Condition) (bool, error) {
	f.mu.RLock()
	state := f.state
	same := f.rec == rec && len(f.links) > 0
	f.mu.RUnlock()
	switch {
	case !same || own == remote.Usable:
		return false, nil
	case state == Uploaded && own >= remote.Damaged:
		return true, v.GiveUpObject(f)
	case state == Uploaded:
		return false, nil
	case state != Remote: // it is being evicted or rehydrated
		return false, refuse(ReasonChanged)
	}
	copies, err := v.copiesOf(rec)
	if err != nil {
		return false, err
	}
	next, ok, err := copies.Replacement(ctx, rec, own)
	if !ok || err != nil {
		return false, err
	}
	next.Incarnation, err = v.owner.OwnIncarnation(rec)
	if err != nil {
		return false, err
	}
	if err := v.switchCopy(ctx, copies, f, rec, next); err != nil {
		return false, err
	}
	v.log.Warn("an evicted segment has switched to another copy", "object", copies.Partition.Key(rec, storefmt.LogSuffix),
		"condition", own.String(), "copy", copies.Partition.Key(next, storefmt.LogSuffix), alert.Event())
	return true, nil
}

// switchCopy takes a reference on the upload in next, and then makes next the marker of an evicted
// segment. After a crash, the reference that is not in the marker is released.
func (v *Volume) switchCopy(ctx context.Context, copies remote.Copies, f *File, rec, next marker.Record) error {
	if err := v.format.require(backing.RequiredFormat(next)); err != nil { // its encoding may differ
		return err
	}
	intent := backing.UploadFile(next)
	if err := v.step("switch:intent", func() error { return marker.Write(v.dirs.intents, intent, next) }); err != nil {
		return err
	}
	err := v.point("switch:adopt", func() error { return copies.Adopt(ctx, next) })
	if err == nil {
		err = v.replaceMarker(f, rec, next)
	}
	if now, _ := f.Record(); now != next {
		return errors.Join(err, v.deletions.MoveMarker("switch:abort", v.dirs.intents, intent, next))
	}
	v.fileChanged(f) // the manifest must list the new upload
	return errors.Join(err, v.rebindStartFile(f, rec, next),
		v.step("switch:intent-gone", func() error { return durable.Unlink(v.dirs.intents, intent) }))
}

// rebindStartFile keeps the start file of a segment valid after a switch to another copy.
func (v *Volume) rebindStartFile(f *File, rec, next marker.Record) error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	at, ok := f.primaryLink()
	if !ok || f.rec != next {
		return nil
	}
	dir, err := v.openDir(at.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	defer f.ensureUse().object.Store(nil) // the cached object may say that there is no start file
	return backing.RebindStartFile(dir, at.name, rec, next)
}

// ReplaceUploads repairs the segments of one shared partition whose upload is incomplete or marked
// as damaged, without waiting for a read to fail. key is the key prefix of the partition's shared
// objects. It returns the number of repaired segments, and the markers of the evicted segments
// whose upload is marked as damaged and has no replacement.
func (s *Stored) ReplaceUploads(ctx context.Context, key string) (repaired int, damaged []marker.Record, err error) {
	listing, err := s.v.group.ListPartition(ctx, key)
	if err != nil {
		return 0, nil, fmt.Errorf("list %s: %w", key, err)
	}
	for _, seg := range s.sharedUnder(key) {
		rec := seg.Record
		copies := remote.Copies{Group: s.v.group, Partition: s.registry[rec.Incarnation]}
		own, replaceable := copies.Listed(listing, rec)
		if replaceable || own == remote.Damaged && seg.State == Uploaded {
			if own, err = copies.Condition(ctx, rec); err != nil { // the listing may be stale
				return repaired, damaged, err
			}
			done, err := s.v.replaceUpload(ctx, seg.File, rec, own)
			if _, refused := errors.AsType[*Refused](err); err != nil && !refused {
				return repaired, damaged, err
			}
			if done {
				repaired++
				continue
			}
		}
		if own == remote.Damaged && seg.State == Remote {
			damaged = append(damaged, rec)
		}
	}
	return repaired, damaged, nil
}

// sharedUnder returns the uploaded and the evicted segments whose shared objects are under key. The
// incarnation of such a segment need not be that of its partition, as in a clone.
func (s *Stored) sharedUnder(key string) (found []Segment) {
	partitions := map[*Partition]bool{}
	for inc, reg := range s.registry {
		if reg.Shared != key {
			continue
		}
		if p := s.partitions[inc]; p != nil {
			partitions[p] = true
		} else if p, ok := s.v.PartitionOf(reg.Path); ok {
			partitions[p] = true
		}
	}
	for p := range partitions {
		if p.Reason() == layout.Deleted { // a restore would take a new reference for a new replica
			continue
		}
		for _, seg := range p.Segments() {
			if (seg.State == Uploaded || seg.State == Remote) && seg.Record.Shared() && s.registry[seg.Record.Incarnation].Shared == key {
				found = append(found, seg)
			}
		}
	}
	return found
}
