// Package remote is the only code that knows how a segment is stored: the bodies and the metadata
// of its objects, the sizes that a HEAD or a listing must show, and where its index and its block
// checksums are. Package bucket names the objects; this package knows their content.
//
// An upload consists of the segment's object and, as a rule, one sidecar object with the segment's
// sidecar files. The upload's marker records the encoding of both. A plain object contains the
// segment's bytes as they are. An encoded object is compressed, encrypted or both (see package codec),
// so callers never compare an object or a digest with a segment themselves:
//
//   - [Content.Describe], [Encode] and [Metadata] produce the content of an upload.
//   - [Segment.Objects] and [Object.Fits] judge a HEAD or a listing entry, by the marker alone.
//   - [Segment.Reader] and [Cache] read ranges in the segment's own offsets.
//   - [Segment.Served], [Segment.Original] and [Segment.IsLocalCopy] relate an object to the
//     bytes that the broker sees, which differ for an attached segment.
//   - [Segment.HasDigest] compares content with the marker, whose digest may be keyed.
//   - [MarkerOf] rebuilds a marker from an object's metadata.
//   - [Copies] compares the uploads of a shared segment, whose encodings may differ.
//
// The keys and the compression settings are those of the [bucket.Bucket].
package remote
