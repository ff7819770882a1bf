package remote

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/stall"
	"github.com/tierfs/tierfs/marker"
)

const (
	// verifyReads is how often an object is read at most until two reads agree.
	verifyReads = 4
	// A segment is read in ranges of verifyRange bytes. A range fails after verifyTimeout without
	// progress.
	verifyRange   = 64 << 20
	verifyTimeout = 10 * time.Minute
)

// ErrUnstable means that every read of an object returned different bytes.
var ErrUnstable = errors.New("each read returned different bytes; check the network and any proxy in front of the store")

// confirm calls read until it finds the object intact, or returns the same wrong digest twice.
// Damage in transit does not repeat itself exactly, so the damage is then in the store.
func confirm(key string, read func() (digest marker.Digest, intact bool, err error)) (bool, error) {
	var wrong []marker.Digest
	for range verifyReads {
		digest, intact, err := read()
		if err != nil {
			return false, err
		}
		if intact || slices.Contains(wrong, digest) {
			return intact, nil
		}
		wrong = append(wrong, digest)
	}
	return false, fmt.Errorf("verify %s: %w", key, ErrUnstable)
}

// Verify reports whether the stored segment has the marker's digest. It reads the whole object in
// constant memory, and depends on no index.
func (s Segment) Verify(ctx context.Context, store *bucket.Bucket) (bool, error) {
	_, intact, err := s.PlainDigest(ctx, store)
	return intact, err
}

// PlainDigest is [Segment.Verify] that also returns the segment's XXH3-128, which the marker of an
// encrypted upload does not reveal.
func (s Segment) PlainDigest(ctx context.Context, store *bucket.Bucket) (digest marker.Digest, intact bool, err error) {
	intact, err = confirm(s.Key(), func() (_ marker.Digest, _ bool, err error) {
		digest, err = s.StrictReader(store).copyTo(ctx, io.Discard)
		if errors.Is(err, ErrCorrupt) { // the digest is that of the bytes before the damage
			return digest, false, nil
		}
		return digest, s.HasDigest(store, digest), err
	})
	return digest, intact, err
}

// RebuildBlockChecksums computes the block checksums from the whole stored segment. It returns nil if the
// segment does not have the marker's digest.
func (s Segment) RebuildBlockChecksums(ctx context.Context, store *bucket.Bucket) (*segment.BlockChecksums, error) {
	var sums segment.BlockChecksumsWriter
	digest, err := s.Reader(store).copyTo(ctx, &sums)
	switch {
	case errors.Is(err, ErrCorrupt), err == nil && !s.HasDigest(store, digest):
		return nil, nil
	case err != nil:
		return nil, err
	}
	return segment.ParseBlockChecksums(sums.Marshal(s.Marker.LogHash), s.Marker.Size, s.Marker.LogHash)
}

// copyTo writes the segment to w, and returns the digest of the bytes written, also with an error.
func (r *Reader) copyTo(ctx context.Context, w io.Writer) (marker.Digest, error) {
	s := r.segment
	hash := xxh3.New()
	for off := int64(0); off < s.Marker.Size; off += verifyRange {
		if err := copyRange(ctx, r, off, min(verifyRange, s.Marker.Size-off), io.MultiWriter(w, hash)); err != nil {
			return hash.Sum128().Bytes(), fmt.Errorf("read %s: %w", s.Key(), err)
		}
	}
	return hash.Sum128().Bytes(), nil
}

func copyRange(ctx context.Context, r *Reader, off, n int64, w io.Writer) error {
	ctx, cancel := stall.WithTimeout(ctx, verifyTimeout, stall.MinRate)
	defer cancel()
	body, err := r.Stream(ctx, off, n)
	if err != nil {
		return err
	}
	_, err = io.CopyN(w, body, n)
	return errors.Join(err, body.Close())
}

// VerifyIndex reports whether the object that contains the index is readable and intact. A sidecar
// object is verified by its checksums; an index that is an object of its own has none.
func (s Segment) VerifyIndex(ctx context.Context, store *bucket.Bucket) (bool, error) {
	objects := s.Objects()
	if len(objects) < 2 {
		return true, nil
	}
	o := objects[1]
	info, err := store.Head(ctx, o.Key)
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		return false, nil
	case err != nil:
		return false, fmt.Errorf("inspect %s: %w", o.Key, err)
	case info.Archived || !o.Fits(info.Size):
		return false, nil
	case o.Suffix != bucket.SidecarSuffix:
		return true, nil
	}
	return confirm(o.Key, func() (marker.Digest, bool, error) {
		raw, err := s.ReadSidecar(ctx, store, o.Suffix, info.Size)
		if err != nil && !errors.Is(err, ErrCorrupt) {
			return marker.Digest{}, false, err
		}
		_, err = ParseSidecar(raw)
		return xxh3.Hash128(raw).Bytes(), err == nil, nil
	})
}

// CheckSidecar returns what is wrong with content, which ReadSidecar has returned for the sidecar
// object or for the object of the block checksums.
func (s Segment) CheckSidecar(suffix string, content []byte) error {
	if suffix == bucket.ChecksumsSuffix {
		_, err := segment.ParseBlockChecksums(content, s.Marker.Size, s.Marker.LogHash)
		return err
	}
	files, err := ParseSidecar(content)
	if err != nil || !s.hasBlockChecksums() {
		return err
	}
	checksums := files[bucket.ChecksumsSuffix]
	if _, err := segment.ParseBlockChecksums(checksums, s.Marker.Size, s.Marker.LogHash); err != nil {
		return err
	}
	if at := s.blockChecksums().offset; at > int64(len(content)) || !bytes.HasPrefix(content[at:], checksums) {
		return errors.New("the block checksums are not at the offset that the marker records")
	}
	return nil
}
