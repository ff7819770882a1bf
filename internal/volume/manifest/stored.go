package manifest

import (
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/marker"
)

// The stored manifest is the only description of a compacted log, because the store also has
// segments that the log cleaner has replaced. Two rules keep that description usable:
//
//   - A manifest shows the log of one moment between two swaps. It includes all segments that were
//     sealed at the last swap, since the cleaner may have removed a record in favor of one of theirs.
//   - An upload stays in the store until the stored manifest has the same offsets without it.

// Stored describes the manifest of a compacted partition that is in the store. The zero
// value stands for an unknown one. The caller serializes the calls of its methods.
type Stored struct {
	manifest *bucket.Manifest                // nil if there is none, or this process has not stored it
	next     uint64                          // its Next
	uploads  map[deletion.UploadKey]struct{} // the uploads that it names
	// current is set if the store has no other manifest of the partition, and none is on its way.
	current bool
}

// NewStored describes m, which is nil if the log that begins at first has no uploads.
func NewStored(m *bucket.Manifest, first uint64) Stored {
	if m == nil {
		return Stored{next: first, current: true}
	}
	s := Stored{
		manifest: m, next: m.Next, uploads: make(map[deletion.UploadKey]struct{}, len(m.Records)), current: true,
	}
	for _, rec := range m.Records {
		s.uploads[deletion.KeyOf(rec)] = struct{}{}
	}
	return s
}

// Manifest returns the stored manifest, or nil if there is none or this process has not stored it.
func (s *Stored) Manifest() *bucket.Manifest { return s.manifest }

// Supersede records that a new manifest is on its way to the store, which may name any upload.
func (s *Stored) Supersede() { s.current = false }

// Retains reports whether the stored manifest may name an upload, or may be continued by it. own is
// the partition's incarnation.
func (s *Stored) Retains(rec marker.Marker, own marker.Incarnation) bool {
	_, named := s.uploads[deletion.KeyOf(rec)]
	uploadedLater := rec.Start >= s.next && rec.Incarnation == own
	return named || !s.current || uploadedLater
}
