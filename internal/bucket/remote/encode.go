package remote

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// ErrChanged means that content no longer has the bytes that were verified, as when a file has been
// written since. It matches objstore.ErrChecksum.
var ErrChanged = codec.ErrChanged

// Content is the input of an upload. Its files must stay open until the upload ends.
type Content struct {
	Topic string        // for CompressionOptions.Mode
	Log   objstore.Body // the segment's own bytes
	// Index is the index by which reads find batch boundaries; nil if none matches the segment.
	Index *SidecarFile
	// BlockChecksums has seen the whole segment; nil if the segment's own checksums verify its bytes.
	BlockChecksums *segment.BlockChecksumsWriter
	Others         []SidecarFile // the remaining sidecar files

	Key      *codec.Key // the store's active key; nil if the upload is not encrypted
	SpoolDir int        // a descriptor of a directory on the volume's disk; see [Compression]
}

// Describe returns the marker of an uncompressed upload of c, given one with the segment's offsets,
// size and XXH3-128. It reads nothing. The result is enough to find and adopt a shared upload.
func (c Content) Describe(rec marker.Marker) marker.Marker {
	if c.Index != nil {
		rec.IndexSize = c.Index.Size
	}
	if c.BlockChecksums != nil {
		rec.Flags |= marker.FlagBlockChecksums
	}
	if c.Index != nil || c.BlockChecksums != nil || len(c.Others) > 0 {
		rec.Flags |= marker.FlagSidecar
	}
	if c.Key != nil {
		rec = EncryptedMarker(rec, c.Key)
	}
	return rec
}

// EncryptedMarker returns the marker for an upload that is encrypted with key and not compressed,
// given the segment's marker with its XXH3-128. The keyed digest also gives a shared segment another
// folder, so a volume that encrypts never finds a plain upload.
func EncryptedMarker(rec marker.Marker, key *codec.Key) marker.Marker {
	rec.Flags |= marker.FlagSidecar
	rec.Encoding, rec.StoredSize, rec.LogHash = Encrypted, codec.EncryptedSize(rec.Size), key.Digest(rec.LogHash)
	return rec
}

// Body is the body of one object of an upload.
type Body struct {
	Suffix string // of the object's key
	objstore.Body
}

// Encoded is an upload that is ready to be put. The caller must close it.
type Encoded struct {
	Marker marker.Marker
	Bodies []Body // in the order in which they must be put: the segment's object comes last

	free []func()
}

// Close frees the disk space of the bodies. It may be called more than once.
func (e *Encoded) Close() {
	for _, free := range e.free {
		free()
	}
}

// Encode returns the objects of an upload. rec is the result of [Content.Describe]. The returned
// marker has another encoding and stored size if the objects are compressed. Encode may fail with
// ErrChanged.
func Encode(ctx context.Context, store *bucket.Bucket, rec marker.Marker, c Content) (*Encoded, error) {
	if compression := store.Compression(); compression != nil {
		wanted, err := compression.Wants(ctx, c.Topic, c.Log)
		if wanted && err == nil {
			compressed := rec
			compressed.Encoding |= Compressed
			var e *Encoded
			e, err = (encoder{store: store, content: c, compression: compression}).encode(ctx, compressed)
			if err == nil {
				return e, nil
			}
		}
		if err != nil && !compression.Skips(c.Topic, err) {
			return nil, err
		}
	}
	return encoder{store: store, content: c}.encode(ctx, rec)
}

// encoder applies the layers of one encoding.
type encoder struct {
	store       *bucket.Bucket
	content     Content
	compression *bucket.Compression // nil if the objects are not compressed
}

func (e encoder) encode(ctx context.Context, rec marker.Marker) (_ *Encoded, err error) {
	out := &Encoded{Marker: rec}
	defer func() {
		if err != nil {
			out.Close()
		}
	}()
	log, err := e.wrap(ctx, out, bucket.LogSuffix, e.content.Log)
	if err != nil {
		return nil, err
	}
	files := e.content.sidecarFiles(rec)
	if rec.Encoding != Plain {
		out.Marker.Flags |= marker.FlagSidecar
		out.Marker.StoredSize = log.Size
		table, err := Segment{Marker: out.Marker}.tableOf(ctx, e.store, log.R)
		if err != nil {
			return nil, fmt.Errorf("open the encoded segment: %w", err)
		}
		files = append(files, SidecarFile{Suffix: tableSuffix, Size: int64(len(table)), R: bytes.NewReader(table)})
	}
	if len(files) > 0 {
		content, err := sidecarBody(files)
		if err != nil {
			return nil, err
		}
		sidecar, err := e.wrap(ctx, out, bucket.SidecarSuffix, content)
		if err != nil {
			return nil, err
		}
		out.Bodies = append(out.Bodies, sidecar)
	}
	out.Bodies = append(out.Bodies, log)
	return out, nil
}

// wrap applies the layers to the content of one of out's objects.
func (e encoder) wrap(ctx context.Context, out *Encoded, suffix string, body objstore.Body) (_ Body, err error) {
	label := labelOf(out.Marker, suffix)
	if e.compression != nil {
		var free func()
		if body, free, err = e.compression.Compress(ctx, e.store.NewChecksums(), e.content.SpoolDir, body, label); err == nil {
			out.free = append(out.free, free)
		}
	}
	if e.content.Key != nil && err == nil {
		body, err = codec.Encrypt(ctx, e.store.NewChecksums(), e.content.Key, body, label)
	}
	if err != nil {
		return Body{}, fmt.Errorf("encode the %s object: %w", suffix, err)
	}
	return Body{suffix, body}, nil
}

// sidecarFiles returns the files of the sidecar object in their order.
func (c Content) sidecarFiles(rec marker.Marker) (files []SidecarFile) {
	if c.Index != nil {
		files = append(files, *c.Index)
	}
	if c.BlockChecksums != nil {
		raw := c.BlockChecksums.Marshal(rec.LogHash)
		size := int64(len(raw))
		files = append(files, SidecarFile{Suffix: bucket.ChecksumsSuffix, Size: size, R: bytes.NewReader(raw)})
	}
	return append(files, c.Others...)
}

func sidecarBody(files []SidecarFile) (body objstore.Body, err error) {
	content, size, err := NewSidecar(files)
	if err == nil {
		body, err = objstore.NewBody(content, size)
	}
	if errors.Is(err, io.ErrUnexpectedEOF) { // a file was truncated
		err = ErrChanged
	}
	return body, err
}
