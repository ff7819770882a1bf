package deletion

import "github.com/tierfs/tierfs/marker"

// UploadKey identifies an upload, or a volume's reference to a shared upload, in any of its markers.
type UploadKey struct {
	incarnation marker.Incarnation
	id          marker.UploadID // see [marker.Marker.UniqueID]
}

// KeyOf returns the key of a marker's upload.
func KeyOf(rec marker.Marker) UploadKey { return UploadKey{rec.Incarnation, rec.UniqueID()} }

// ID returns the [marker.Marker.UniqueID] of the upload.
func (k UploadKey) ID() marker.UploadID { return k.id }

// Usage is the result of a scan of the segment table for the objects that a volume still needs. It
// is not safe for concurrent use.
type Usage struct {
	uploads      map[UploadKey]bool          // the candidates; true if referenced
	incarnations map[marker.Incarnation]bool // with any referenced upload
	blocked      map[marker.Incarnation]bool
	allBlocked   bool
}

// NewUsage returns an empty result. It tracks individual uploads only among the candidates, so
// that its size does not grow with the number of segments.
func NewUsage(candidates []marker.Marker) *Usage {
	u := &Usage{
		uploads:      make(map[UploadKey]bool, len(candidates)),
		incarnations: map[marker.Incarnation]bool{},
		blocked:      map[marker.Incarnation]bool{},
	}
	for _, rec := range candidates {
		u.uploads[KeyOf(rec)] = false
	}
	return u
}

// Reference records that a marker or an open file references an upload.
func (u *Usage) Reference(rec marker.Marker) {
	u.incarnations[rec.Incarnation] = true
	if _, candidate := u.uploads[KeyOf(rec)]; candidate {
		u.uploads[KeyOf(rec)] = true
	}
}

// Block records that a partition has a missing or quarantined segment. Any object of the partition
// may be that segment's only copy. The zero incarnation is unknown, and blocks all partitions.
func (u *Usage) Block(inc marker.Incarnation) {
	if inc.IsZero() {
		u.BlockAll()
		return
	}
	u.blocked[inc] = true
}

// BlockAll records that the segment table is incomplete, so that any object may be needed.
func (u *Usage) BlockAll() { u.allBlocked = true }

// Referenced reports whether a marker or an open file references a candidate.
func (u *Usage) Referenced(rec marker.Marker) bool { return u.uploads[KeyOf(rec)] }

// IncarnationReferenced reports whether any upload of an incarnation is referenced.
func (u *Usage) IncarnationReferenced(inc marker.Incarnation) bool { return u.incarnations[inc] }

// Blocked reports whether an upload may be the only copy of a missing or quarantined segment.
func (u *Usage) Blocked(rec marker.Marker) bool { return u.allBlocked || u.blocked[rec.Incarnation] }

// AnyBlocked reports whether the deletions of any partition are blocked.
func (u *Usage) AnyBlocked() bool { return u.allBlocked || len(u.blocked) > 0 }

// Empty reports whether the volume needs no object at all.
func (u *Usage) Empty() bool { return !u.AnyBlocked() && len(u.incarnations) == 0 }

// Markers returns the markers of tombstones.
func Markers(tombstones []Tombstone) []marker.Marker {
	markers := make([]marker.Marker, len(tombstones))
	for i, t := range tombstones {
		markers[i] = t.Record
	}
	return markers
}
