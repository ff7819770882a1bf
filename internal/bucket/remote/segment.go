package remote

import (
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/marker"
)

// Segment is one upload of a segment.
type Segment struct {
	Stem   string // the keys of the upload's objects without their suffixes
	Marker marker.Marker
	Shift  kafka.Shift // not zero for an attached segment; see [Segment.Served]
}

// Of returns the upload that a marker of a partition names.
func Of(partition bucket.Registration, rec marker.Marker) Segment {
	return Segment{partition.Stem(rec), rec, partition.Shift}
}

// StoredSize returns the size in bytes of the object that contains a marker's segment.
func StoredSize(rec marker.Marker) int64 {
	if rec.Encoding == Plain {
		return rec.Size
	}
	return rec.StoredSize
}

// Object is an object that a marker names.
type Object struct {
	Key     string
	Suffix  string // of the key
	Size    int64  // stored bytes
	AtLeast bool   // Size is only a lower bound, because the marker does not record the size
}

// Fits reports whether a HEAD or a listing may show size bytes for the object. An object whose size
// the marker does not record has at most MaxSidecarSize bytes, so that it can be read into memory.
func (o Object) Fits(size int64) bool {
	return size == o.Size || (o.AtLeast && size > o.Size && size <= MaxSidecarSize)
}

// Key returns the key of the object that contains the segment.
func (s Segment) Key() string { return s.Stem + bucket.LogSuffix }

// Log returns the object that contains the segment.
func (s Segment) Log() Object { return s.object(bucket.LogSuffix, StoredSize(s.Marker)) }

// Objects returns the segment's object, followed by its sidecar object. An upload in the old format
// has one object per sidecar file, and only those that reads use are returned.
func (s Segment) Objects() []Object {
	objects := []Object{s.Log()}
	var sums int64
	if s.hasBlockChecksums() {
		sums = segment.BlockChecksumsSize(s.Marker.Size)
	}
	if s.hasSidecar() {
		return append(objects, s.sidecarObject(s.Marker.IndexSize+sums+sidecarTrailer))
	}
	if s.Marker.IndexSize > 0 {
		objects = append(objects, s.object(bucket.IndexSuffix, s.Marker.IndexSize))
	}
	if sums > 0 {
		objects = append(objects, s.object(bucket.ChecksumsSuffix, sums))
	}
	return objects
}

// Required returns the objects that the store must have before the segment is evicted: the
// segment's object, and the object with the block checksums if reads need those.
func (s Segment) Required() []Object {
	if !s.hasBlockChecksums() {
		return []Object{s.Log()}
	}
	sums := s.blockChecksums()
	if s.hasSidecar() {
		return []Object{s.Log(), s.sidecarObject(sums.offset + sums.size)}
	}
	return []Object{s.Log(), s.object(bucket.ChecksumsSuffix, sums.size)}
}

// IndexKey returns the key of the object that contains the index.
func (s Segment) IndexKey() string { return s.index().key }

func (s Segment) hasBlockChecksums() bool { return s.Marker.Flags&marker.FlagBlockChecksums != 0 }
func (s Segment) hasSidecar() bool        { return s.Marker.Flags&marker.FlagSidecar != 0 }

func (s Segment) object(suffix string, size int64) Object {
	return Object{Key: s.Stem + suffix, Suffix: suffix, Size: size}
}

// sidecarObject returns the sidecar object, whose content has at least minSize bytes.
func (s Segment) sidecarObject(minSize int64) Object {
	if s.Marker.Encoding != Plain {
		minSize = 1 // an encoding may shrink the content
	}
	o := s.object(bucket.SidecarSuffix, minSize)
	o.AtLeast = true
	return o
}

// part is the position of a sidecar file in the content of an object.
type part struct {
	key          string
	offset, size int64
}

// index locates the index that the marker counts.
func (s Segment) index() part {
	if s.hasSidecar() {
		return part{s.Stem + bucket.SidecarSuffix, 0, s.Marker.IndexSize}
	}
	return part{s.Stem + bucket.IndexSuffix, 0, s.Marker.IndexSize}
}

// blockChecksums locates the block checksums of a marker with marker.FlagBlockChecksums.
func (s Segment) blockChecksums() part {
	size := segment.BlockChecksumsSize(s.Marker.Size)
	if s.hasSidecar() {
		return part{s.Stem + bucket.SidecarSuffix, s.Marker.IndexSize, size}
	}
	return part{s.Stem + bucket.ChecksumsSuffix, 0, size}
}
