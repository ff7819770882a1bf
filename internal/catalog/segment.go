package catalog

import (
	"sync/atomic"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/marker"
)

// Segment is one segment of a log.
type Segment struct {
	Start, End uint64 // offsets, both inclusive
	Size       int64  // bytes
	// Copies are the usable uploads, the preferred one first. A segment of a [Log] has at least one.
	Copies []*Copy

	first, last int64 // timestamps of its messages, in microseconds

	shift kafka.Shift // if a manifest names it as attached

	// trimmedEpochs are the epochs in an upload's metadata, if they begin inside the segment. Kafka
	// trims them at the log start offset, so only the batches have the earlier ones.
	trimmedEpochs kafka.Epochs
	firstBatch    uint64 // the offset at which the epochs of its batches begin; 0 if they were not read

	epoch    int32  // of its last batch; kafka.NoEpoch if it has none or it is unknown
	named    bool   // by a manifest
	lost     string // why an upload of it is unusable
	complete bool   // it is known to have all its records; only a compacted log uses this
	damaged  bool   // lost has another cause than a pending deletion

	compacted atomic.Pointer[string] // caches [copyReader.compactedValue]
}

// Copy is one upload of a segment.
type Copy struct {
	// Marker describes the upload. Its incarnation and reference are those of any volume that has it.
	Marker marker.Marker
	// Registration says where the objects are: Shared for a shared upload, Prefix for a private one.
	// Its Shift is that with which the queried lineage serves this copy. The copies of a segment may
	// differ in shift and digest, but all have the same served bytes.
	Registration *bucket.Registration
	// Owner is the other volume whose private object this is; nil for a shared or an own one. The
	// owner deletes it without regard to any other volume.
	Owner *Volume

	*upload
	own bool // the query's volume has stored it or has a reference to it
}

// NeedsDownload reports whether the copy must be downloaded, because the volume cannot protect the
// upload from deletion.
func (c *Copy) NeedsDownload() bool { return c.Owner != nil || c.bad }

// Timestamps returns the first and the highest timestamp in the segment, in microseconds. Each is 0
// if the records have none. ok is false if the segment did not verify when it was uploaded.
func (s *Segment) Timestamps() (first, highest int64, ok bool) {
	return s.first, s.last, s.Copies[0].verified()
}

// Key returns the key of the object that contains the copy's segment.
func (c *Copy) Key() string { return c.segment().Key() }

// Stored returns the upload that the copy refers to, for reading its ranges.
func (c *Copy) Stored() remote.Segment { return c.segment() }

// segment returns the upload that the copy refers to.
func (c *Copy) segment() remote.Segment {
	return remote.Segment{Stem: c.stem, Marker: c.Marker, Shift: c.Registration.Shift}
}
