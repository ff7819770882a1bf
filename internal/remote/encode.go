package remote

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"

	"github.com/minio/crc64nvme"
	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/segment"
)

// ErrChanged means that an encoded object does not decode to the content that was verified, as when
// a file has been written since.
var ErrChanged = errors.New("the content changed while it was being encoded")

// Hasher computes, in one pass, a segment's digest and the checksums that stores compare. Its Write
// never fails.
type Hasher struct {
	digest *xxh3.Hasher
	crc64  hash.Hash64
	crc32c hash.Hash32
}

// NewHasher returns a Hasher of no bytes.
func NewHasher() *Hasher {
	return &Hasher{xxh3.New(), crc64nvme.New(), crc32.New(crc32.MakeTable(crc32.Castagnoli))}
}

func (h *Hasher) Write(p []byte) (int, error) {
	_, _ = h.digest.Write(p)
	_, _ = h.crc32c.Write(p)
	return h.crc64.Write(p)
}

// Digest returns the marker's digest of the bytes written.
func (h *Hasher) Digest() marker.Digest { return h.digest.Sum128().Bytes() }

// Body returns the body that reads the bytes written, size in number, from r.
func (h *Hasher) Body(r io.ReaderAt, size int64) objstore.Body {
	return objstore.Body{R: r, Size: size, CRC64NVME: h.crc64.Sum64(), CRC32C: new(h.crc32c.Sum32())}
}

// Content is the input of an upload. Its files must stay open until the upload ends.
type Content struct {
	Topic string        // for Encodings.Choose
	Log   objstore.Body // the segment's own bytes
	// Index is the index by which reads find batch boundaries; nil if none matches the segment.
	Index *SidecarFile
	// Sums has seen the whole segment; nil if the segment's own checksums verify its bytes.
	Sums   *segment.SumsWriter
	Others []SidecarFile // the remaining sidecar files
}

// Body is the body of one object of an upload.
type Body struct {
	Suffix string // of the object's key
	objstore.Body
}

// Encode returns the objects of an upload in the order in which they must be put: the segment's
// object comes last. rec describes the segment. The returned marker also describes how the segment
// is stored: its flags, index size, encoding and stored size. Encode may fail with
// ErrChanged.
func Encode(ctx context.Context, store objstore.Store, rec marker.Record, c Content) (marker.Record, []Body, error) {
	encodings := encodingsOf(store)
	if encodings.Choose != nil {
		rec.Encoding = encodings.Choose(c)
	}
	var files []SidecarFile
	if c.Index != nil {
		rec.IndexSize, files = c.Index.Size, append(files, *c.Index)
	}
	if c.Sums != nil {
		raw := c.Sums.Marshal(rec.LogHash)
		rec.Flags |= marker.FlagSums
		files = append(files, SidecarFile{Suffix: source.SumsSuffix, Size: int64(len(raw)), R: bytes.NewReader(raw)})
	}
	files = append(files, c.Others...)

	var bodies []Body
	if len(files) > 0 || rec.Encoding != Plain { // only version 2 of a marker has an encoding
		sidecar, err := sidecarBody(files)
		if err != nil {
			return rec, nil, err
		}
		rec.Flags |= marker.FlagSide
		bodies = append(bodies, Body{source.SideSuffix, sidecar})
	}
	bodies = append(bodies, Body{source.LogSuffix, c.Log})
	if rec.Encoding == Plain {
		return rec, bodies, nil
	}
	encoding, err := encodings.find(rec.Encoding)
	if err != nil {
		return rec, nil, err
	}
	for i, b := range bodies {
		bodies[i].Body, err = encodeBody(ctx, encoding, b.Body)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) { // a file was truncated
			err = ErrChanged
		}
		if err != nil {
			return rec, nil, fmt.Errorf("encode the %s object: %w", b.Suffix, err)
		}
	}
	rec.StoredSize = bodies[len(bodies)-1].Size
	return rec, bodies, nil
}

func sidecarBody(files []SidecarFile) (objstore.Body, error) {
	content, size, err := NewSidecar(files)
	if err != nil {
		return objstore.Body{}, err
	}
	return objstore.NewBody(content, size)
}

// encodeBody encodes the content of one object. A store can only compare the checksum of the stored
// bytes, so the same pass that computes that checksum also decodes them and compares the content.
func encodeBody(ctx context.Context, encoding Encoding, plain objstore.Body) (objstore.Body, error) {
	stored, size, err := encoding.Encode(ctx, plain.R, plain.Size)
	if err != nil {
		return objstore.Body{}, err
	}
	decoder, err := encoding.Open(ctx, func(off, n int64) ([]byte, error) {
		return io.ReadAll(io.NewSectionReader(stored, off, n))
	}, size)
	if err != nil {
		return objstore.Body{}, err
	}
	hasher := NewHasher()
	r := io.TeeReader(sys.WithContext(ctx, io.NewSectionReader(stored, 0, size)), hasher)
	off, n := decoder.Locate(0, plain.Size)
	if _, err := io.CopyN(io.Discard, r, off); err != nil {
		return objstore.Body{}, err
	}
	crc, err := objstore.Checksum(decoder.Decode(io.LimitReader(r, n), 0, plain.Size), plain.Size)
	if err != nil {
		return objstore.Body{}, err
	}
	if crc != plain.CRC64NVME {
		return objstore.Body{}, ErrChanged
	}
	_, err = io.Copy(io.Discard, r)
	return hasher.Body(stored, size), err
}
