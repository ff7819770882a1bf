package remote

import (
	"context"
	"errors"
	"fmt"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// Adopt takes the reference that a shared marker names, on the upload that the marker describes.
// The marker must be durable first: see [share.Group.Adopt].
//
// A missing sidecar object may be the deletion notice of a full store. If another reference is too new to
// rule that out, Adopt waits until it is old enough. A refusal would leave a gap in a restored log.
func (s Segment) Adopt(ctx context.Context, group *share.Group) error {
	adopted, err := s.adopt(ctx, group)
	switch {
	case err != nil || !s.hasSidecar() || adopted.Sidecar >= 0:
		return err
	case !adopted.Referenced:
		return fmt.Errorf("%w: %s has neither a sidecar object nor another reference", share.ErrNotAdoptable, s.Key())
	case adopted.EstablishedIn == 0:
		return nil
	}

	// If the other reference goes meanwhile, this one continues it. A deletion that saw neither has ended
	// after the wait, and the second adoption then finds no object.
	if !clock.Sleep(ctx, adopted.EstablishedIn) {
		return fmt.Errorf("%s lacks its sidecar object, and may be about to be deleted: %w", s.Key(), context.Cause(ctx))
	}
	_, err = s.adopt(ctx, group)
	return err
}

// AdoptOwn is Adopt for an upload that has had the marker's reference from its beginning. No deletion can
// have begun, so the upload may lack its sidecar object.
func (s Segment) AdoptOwn(ctx context.Context, group *share.Group) error {
	_, err := s.adopt(ctx, group)
	return err
}

func (s Segment) adopt(ctx context.Context, group *share.Group) (share.Adopted, error) {
	return group.AdoptShifted(ctx, bucket.Stem(s.Stem), s.Marker.RefID, s.Shift, func(info objstore.Info) string {
		return s.mismatch(info, StoredSize(s.Marker), nil)
	})
}

// AdoptFound is Adopt for an upload of another volume, of which the marker has only the id. It
// returns the marker with that upload's encoding and sidecar object. local is the segment's own
// bytes, or nil if they are damaged. partition is its partition's name: an upload whose metadata names
// another partition is not adoptable, because its sidecar object describes another log.
//
// An upload that this volume cannot decode is not adoptable. If compare is not nil, the whole upload
// is read and verified: a plain object by compare, and an encoded object by the digest of its content,
// because two encoders need not produce the same bytes. Damage is both share.ErrNotAdoptable and
// objstore.ErrChecksum, and the marker is then valid.
func (s Segment) AdoptFound(ctx context.Context, group *share.Group, partition string, local *objstore.Body, compare func() error) (marker.Marker, error) {
	adopted, err := group.Adopt(ctx, bucket.Stem(s.Stem), s.Marker.RefID, func(info objstore.Info) string {
		if theirs := info.Metadata[bucket.PartitionNameKey]; theirs != "" && theirs != partition {
			return "belongs to the partition " + theirs
		}
		if theirs, err := MarkerOf(info.Metadata); err == nil && theirs.Encoding != Plain {
			return s.mismatch(info, theirs.StoredSize, nil)
		}
		if local == nil {
			return s.mismatch(info, s.Marker.Size, nil)
		}
		return s.mismatch(info, local.Size, &local.CRC64NVME)
	})
	if err != nil {
		return s.Marker, err
	}
	s.Marker, err = withUpload(s.Marker, s.Marker.UploadID, adopted.Log.Metadata)
	if err != nil {
		return s.Marker, fmt.Errorf("%w: %s: %w", share.ErrNotAdoptable, s.Key(), err)
	}
	switch {
	case compare == nil:
		err = s.CheckDecodable(ctx, group.Store, nil)
	case s.Marker.Encoding == Plain && local != nil:
		err = compare()
	default:
		err = s.compareDigest(ctx, group.Store)
	}
	if errors.Is(err, objstore.ErrChecksum) || errors.Is(err, codec.ErrKey) {
		return s.Marker, fmt.Errorf("%w: %w", share.ErrNotAdoptable, err)
	}
	if objects := s.Objects(); err == nil && len(objects) > 1 && !objects[1].Fits(adopted.Sidecar) {
		err = fmt.Errorf("%w: %s has %d bytes", share.ErrNotAdoptable, objects[1].Key, adopted.Sidecar)
	}
	return s.Marker, err
}

// compareDigest fails with objstore.ErrChecksum if the stored segment is damaged.
func (s Segment) compareDigest(ctx context.Context, store *bucket.Bucket) error {
	intact, err := s.Verify(ctx, store)
	if err == nil && !intact {
		return fmt.Errorf("%w: %s does not have the digest of the segment", objstore.ErrChecksum, s.Key())
	}
	return err
}

// mismatch says why the response to a HEAD is not that of the segment's object, or returns "".
// size and crc are those of the stored bytes; crc is nil if it is unknown.
func (s Segment) mismatch(info objstore.Info, size int64, crc *uint64) string {
	digest := info.Metadata[digestKey]
	switch {
	case info.Size != size:
		return fmt.Sprintf("has %d bytes, not %d", info.Size, size)
	case digest != "" && digest != fmt.Sprintf("%x", s.Marker.LogHash):
		return "belongs to another segment, according to its metadata"
	case info.HasCRC && crc != nil && info.CRC64NVME != *crc:
		return "has a different checksum"
	}
	return ""
}
