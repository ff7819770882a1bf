package remote

import (
	"bytes"
	"context"
	"fmt"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/objstore"
)

// In this file, store has the keys, and the requests are sent to via, which has the same objects.

// ReadSidecar returns the whole content of an object of the upload other than the segment's.
// storedSize is the size that a HEAD or a listing has shown, at most MaxSidecarSize.
func (s Segment) ReadSidecar(ctx context.Context, store *bucket.Bucket, suffix string, storedSize int64) ([]byte, error) {
	return s.readSidecar(ctx, store, store, s.object(suffix, storedSize))
}

func (s Segment) readSidecar(ctx context.Context, store *bucket.Bucket, via objstore.Store, object Object) ([]byte, error) {
	stored, err := objstore.ReadAll(ctx, via, object.Key, object.Size)
	if err != nil || s.Marker.Encoding == Plain {
		return stored, err
	}
	o, err := s.encoded(store, object)
	var decoder codec.Decoder
	if err == nil {
		decoder, _, err = o.open(ctx, codec.ReadFrom(bytes.NewReader(stored)))
	}
	var content []byte
	if err == nil {
		content, err = codec.DecodeAll(decoder, stored)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", object.Key, err)
	}
	return content, nil
}

// readEncodedSidecar returns the content of an encoded sidecar object. It reads the whole object,
// which takes fewer requests than its table and a range would.
func (s Segment) readEncodedSidecar(ctx context.Context, store *bucket.Bucket, via objstore.Store) ([]byte, error) {
	object := s.sidecarObject(1)
	info, err := via.Head(ctx, object.Key)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", object.Key, err)
	}
	if !object.Fits(info.Size) {
		return nil, fmt.Errorf("read %s: %w: it has %d bytes", object.Key, ErrCorrupt, info.Size)
	}
	return s.readSidecar(ctx, store, via, s.object(bucket.SidecarSuffix, info.Size))
}

// ReadIndex returns the uploaded index of a segment whose marker counts an index.
func (s Segment) ReadIndex(ctx context.Context, store *bucket.Bucket) ([]byte, error) {
	return s.readPart(ctx, store, s.index())
}

func (s Segment) readPart(ctx context.Context, store *bucket.Bucket, p part) ([]byte, error) {
	if s.Marker.Encoding == Plain {
		return objstore.ReadRange(ctx, store, p.key, p.offset, p.size)
	}
	content, err := s.readEncodedSidecar(ctx, store, store)
	if err != nil {
		return nil, err
	}
	return p.in(content)
}

// in returns the part's bytes, given the content of its object.
func (p part) in(content []byte) ([]byte, error) {
	if size := int64(len(content)); p.size > size-p.offset {
		return nil, fmt.Errorf("read %s: %w: %d bytes at %d of %d decoded bytes", p.key, objstore.ErrRange, p.size, p.offset, size)
	}
	return content[p.offset:][:p.size], nil
}

// sidecarTable returns the copy of the table that the sidecar object has, or nil if it is unreadable.
func (s Segment) sidecarTable(ctx context.Context, store *bucket.Bucket, via objstore.Store) []byte {
	content, err := s.readEncodedSidecar(ctx, store, via)
	if err != nil {
		return nil
	}
	files, _ := parseSidecar(content) // none after an error
	for _, f := range files {
		if f.suffix == tableSuffix {
			return f.content
		}
	}
	return nil
}
