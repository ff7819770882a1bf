package catalog

import (
	"context"
	"maps"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// An attached segment is served with a shift, and its object belongs to another lineage: the key
// has the source's group and partition name, and the metadata has the source's topic id and leader
// epochs. Only a manifest can therefore add such a segment to a log. In the other direction, a
// reference with a shift says nothing about the source's lineage.

// noteAttached records that a manifest names the segment under a registration with a shift. It
// must be called before the registration's objects are listed.
func (col *collector) noteAttached(s *Segment, reg *bucket.Registration) {
	if !col.attached {
		col.attached = true
		col.sourceRoots = map[string]bool{}
	}
	if _, listed := col.listing.listed[reg.Shared]; !listed && reg.Shared != "" {
		col.sourceRoots[reg.Shared] = true
	}
	if s.shift == 0 {
		s.shift = reg.Shift
		s.epoch = 0
		col.epochs.add(kafka.Epochs{{Epoch: 0, Start: s.Start}})
	}
}

// shiftOf returns the shift of the attached segment that a shared upload is a copy of, or zero.
func (col *collector) shiftOf(u *upload) kafka.Shift {
	if s := col.segments[segmentKey{u.start, u.digest}]; s != nil && u.private == nil {
		return s.shift
	}
	return 0
}

// withShift completes a registry entry that no manifest has with the shift of one of its markers.
// The reference of a shared marker records the shift, and so does the metadata of a private copy.
// ok is false if the store lacks that object under the entry's prefixes.
func (c *Catalog) withShift(ctx context.Context, reg bucket.Registration, rec marker.Marker) (_ bucket.Registration, ok bool, err error) {
	if rec.Shared() {
		var b []byte
		_, b, err = objstore.ReadSmall(ctx, c.opt.Store, bucket.Stem(reg.Stem(rec)).Ref(rec.RefID), share.MaxControlSize)
		by := share.ReferrerOf(b)
		reg.Shift = by.Shift
		ok = by.Volume != ""
	} else {
		var info objstore.Info
		info, err = c.opt.Store.Head(ctx, reg.Key(rec, bucket.LogSuffix))
		reg.Shift = remote.ShiftOf(info.Metadata)
		ok = err == nil
	}
	if objstore.IsObjectFault(err) {
		err = nil
	}
	return reg, ok, err
}

// joinServedCopies makes the uploads of an attached segment and of its served bytes copies of each
// other. A replica that Kafka has copied uploads the served bytes, which have another digest. Equal
// offsets in leader epoch 0 have equal records, so the size is enough to recognize them, unless
// the log is compacted.
func (all segmentSet) joinServedCopies() {
	same := map[extent][]*Segment{}
	for _, key := range slices.SortedFunc(maps.Keys(all), byDigest) {
		s := all[key]
		at := extent{s.Start, s.End, s.Size}
		// Two digests with one shift are different bytes, which remains a conflict.
		differs := func(other *Segment) bool { return other.shift == s.shift && !shareCopies(s, other) }
		if s.epoch <= 0 && !slices.ContainsFunc(same[at], differs) {
			same[at] = append(same[at], s)
		}
	}
	for _, group := range same {
		joinCopies(group)
	}
}
