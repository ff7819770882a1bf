package source

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/objread"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

const (
	// verifyReads is how often an object is read at most until two reads agree.
	verifyReads = 4
	// A segment is read in ranges of verifyRange bytes, each within verifyTimeout.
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

// VerifySegment reports whether the stored segment of a record has the record's digest. It reads
// the whole object in constant memory, and depends on no index.
func (r Registration) VerifySegment(ctx context.Context, store objstore.Store, rec marker.Record) (bool, error) {
	key := r.Key(rec, LogSuffix)
	return confirm(key, func() (marker.Digest, bool, error) {
		digest, err := r.CopySegment(ctx, store, rec, io.Discard)
		return digest, digest == rec.LogHash, err
	})
}

// CopySegment writes the stored segment of a record to w, and returns the digest of those bytes.
func (r Registration) CopySegment(ctx context.Context, store objstore.Store, rec marker.Record, w io.Writer) (marker.Digest, error) {
	key, hash := r.Key(rec, LogSuffix), xxh3.New()
	for off := int64(0); off < rec.Size; off += verifyRange {
		if err := copyRange(ctx, store, key, off, min(verifyRange, rec.Size-off), io.MultiWriter(w, hash)); err != nil {
			return marker.Digest{}, fmt.Errorf("read %s: %w", key, err)
		}
	}
	return hash.Sum128().Bytes(), nil
}

func copyRange(ctx context.Context, store objstore.Store, key string, off, n int64, w io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	body, err := store.GetRange(ctx, key, off, n)
	if err != nil {
		return err
	}
	_, err = io.CopyN(w, body, n)
	return errors.Join(err, body.Close())
}

// VerifyIndex reports whether the object that contains a record's index is readable and intact. A
// sidecar object is verified by its checksums; an index that is an object of its own has none.
func (r Registration) VerifyIndex(ctx context.Context, store objstore.Store, rec marker.Record) (bool, error) {
	objects := r.Objects(rec)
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
	case o.Suffix != SideSuffix:
		return true, nil
	}
	return confirm(o.Key, func() (marker.Digest, bool, error) {
		raw, err := objread.All(ctx, store, o.Key, info.Size)
		if err != nil {
			return marker.Digest{}, false, err
		}
		_, err = ParseSide(raw)
		return xxh3.Hash128(raw).Bytes(), err == nil, nil
	})
}
