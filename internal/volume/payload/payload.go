// Package payload reads the data of one upload. It verifies a segment and its index, computes the
// marker, and encodes the objects.
//
// The package takes no lock of the volume, and changes none of its files except for an attribute
// (mismatch.go). The broker may change a file at any time, so the caller must check afterwards that it has
// not. The caller also decides what a failed verification means.
//
// There are three ways to describe a segment:
//
//   - [Payload.Scan] and [Payload.DescribeValid] verify it in advance.
//   - [Payload.DescribeByDigest] relies on its running digest, and verifies it while it is sent.
//   - [Payload.ScanOpaque] and [Payload.DescribeOpaque] treat it as bytes, with block checksums.
package payload

import (
	"context"
	"io"
	"log/slog"
	"sync/atomic"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/stall"
	"github.com/tierfs/tierfs/internal/volume/digest"
	"github.com/tierfs/tierfs/marker"
)

// Options describe the segment of a [Payload].
type Options struct {
	Store    *bucket.Bucket
	Key      *codec.Key // the store's active key; nil if the upload is not encrypted
	Broker   *layout.Broker
	Topic    string
	Start    uint64   // the base offset
	SpoolDir int      // see [remote.Content]
	Verified *Counter // gets the bytes that are verified
	Log      *slog.Logger
}

// A Counter counts the bytes that are written to it.
type Counter struct{ atomic.Int64 }

func (c *Counter) Write(p []byte) (int, error) {
	c.Add(int64(len(p)))
	return len(p), nil
}

// A Payload is a segment with its sidecar files. The caller owns their descriptors. A Payload is not safe
// for concurrent use, but its bodies are.
type Payload struct {
	opt     Options
	content remote.Content
	reader  *verifyingReader // of content.Log; nil unless the running digest describes the segment
	encoded *remote.Encoded  // nil until the objects are built
}

// New returns a Payload without sidecar files.
func New(opt Options) *Payload {
	return &Payload{opt: opt, content: remote.Content{Topic: opt.Topic, Key: opt.Key, SpoolDir: opt.SpoolDir}}
}

// IsEncrypted reports whether the objects will be encrypted.
func (p *Payload) IsEncrypted() bool { return p.opt.Key != nil }

// Log returns the bytes of a segment that has been described.
func (p *Payload) Log() objstore.Body { return p.content.Log }

// Scanned is the result of one pass over a segment.
type Scanned struct {
	digest.Contents // zero after ScanOpaque

	fd     int
	size   int64
	hasher *remote.Hasher
	index  *backing.IndexVerifier
	blocks *segment.BlockChecksumsWriter
}

// Digest returns the digest of the bytes that were read.
func (s Scanned) Digest() marker.Digest { return s.hasher.Digest() }

// Scan reads the segment, and checks its batches and its index. One read from the disk serves the digest,
// the checks and, through the page cache, the PUT.
func (p *Payload) Scan(ctx context.Context, fd int, size int64) (s Scanned, err error) {
	s = Scanned{fd: fd, size: size, hasher: remote.NewHasher(p.opt.Store), index: p.newIndexVerifier(size)}
	data := io.TeeReader(diskpacer.Scan(ctx, fd, size), io.MultiWriter(s.hasher, p.opt.Verified))
	s.Contents, err = digest.Walk(data, size, p.opt.Start, p.opt.Broker.Format(), s.index)
	return s, err
}

// DescribeValid returns the marker of a segment that has passed Scan.
func (p *Payload) DescribeValid(ctx context.Context, s Scanned) marker.Marker {
	p.useIndex(s.index)
	return p.describe(markerOf(s.Contents, s.Digest()), s.hasher.Body(pacedReader(ctx, s.fd), s.size))
}

// ScanOpaque reads the segment, and computes its block checksums. complete is false if the file has
// fewer bytes than size.
func (p *Payload) ScanOpaque(ctx context.Context, fd int, size int64) (s Scanned, complete bool, err error) {
	s = Scanned{fd: fd, size: size, hasher: remote.NewHasher(p.opt.Store), blocks: new(segment.BlockChecksumsWriter)}
	n, err := io.CopyBuffer(io.MultiWriter(s.hasher, s.blocks), diskpacer.Scan(ctx, fd, size), make([]byte, 1<<20))
	return s, n == size, err
}

// DescribeOpaque returns the marker of a segment after ScanOpaque. end is its last offset.
func (p *Payload) DescribeOpaque(ctx context.Context, s Scanned, end uint64) marker.Marker {
	p.content.BlockChecksums = s.blocks
	rec := marker.Marker{Start: p.opt.Start, End: end, Size: s.size, LogHash: s.Digest()}
	return p.describe(rec, s.hasher.Body(pacedReader(ctx, s.fd), s.size))
}

// markerOf begins the marker of a segment whose batches are valid.
func markerOf(c digest.Contents, hash marker.Digest) marker.Marker {
	return marker.Marker{
		Start: c.Start, End: c.End, Size: c.Size,
		FirstTimestamp: c.FirstTimestamp, MaxTimestamp: c.MaxTimestamp,
		LogHash: hash,
	}
}

// describe completes the content and the marker of a segment with the given body.
func (p *Payload) describe(rec marker.Marker, log objstore.Body) marker.Marker {
	p.content.Log = log
	return p.content.Describe(rec)
}

// pacedReader returns a reader of the segment for an upload, which outlives ctx.
func pacedReader(ctx context.Context, fd int) io.ReaderAt {
	return diskpacer.NewReader(context.WithoutCancel(ctx), fd)
}

// IsEncoded reports whether Encode has succeeded.
func (p *Payload) IsEncoded() bool { return p.encoded != nil }

// Encode builds the objects of a segment with the marker rec. They are valid until Close.
func (p *Payload) Encode(ctx context.Context, rec marker.Marker) (*remote.Encoded, error) {
	// Without a key, only a compression reads the segment here, and the PUT then reads the spool file.
	// The segment's pages would push that file out of the page cache.
	if p.reader != nil && !p.IsEncrypted() {
		p.reader.dropBehind.Store(true)
		defer p.reader.dropBehind.Store(false)
	}

	resume := stall.Pause(ctx) // encoding needs only the local disk
	defer resume()
	encoded, err := remote.Encode(ctx, p.opt.Store, rec, p.content)
	if err != nil {
		return nil, err
	}
	p.encoded = encoded
	return encoded, nil
}

// Close releases the verifier and the spool files. p may be nil.
func (p *Payload) Close() {
	if p == nil {
		return
	}
	if p.reader != nil {
		p.reader.verifier.Close()
	}
	if p.encoded != nil {
		p.encoded.Close()
	}
}
