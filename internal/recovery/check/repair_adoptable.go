package check

import (
	"errors"
	"fmt"
	"path"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// A mount adopts another replica's upload without reading it, and may then evict its own intact copy.
// No marker names such an upload yet, so the check of the markers does not find its damage.

// verifyAdoptable reads the shared uploads that the volume's local segments may still adopt, and
// marks the damaged ones. It does nothing unless the check is deep.
func (r *repairer) verifyAdoptable() error {
	if !r.Deep || r.SharedDir == "" || r.Rules == nil {
		return nil
	}
	if own, err := r.ownStore(); !own || err != nil {
		return err
	}
	dirs, err := r.c.directories(r.ctx)
	if err != nil {
		return err
	}
	for _, at := range dirs {
		if _, excluded := r.Rules.Classify(at); excluded != "" {
			continue
		}
		verify := func(dir int) error { return r.verifyAdoptableIn(dir, at) }
		if err := inDir(r.Root, path.Join(".", at), verify); err != nil {
			return fmt.Errorf("verify the other replicas' uploads of %s: %w", at, err)
		}
	}
	return nil
}

func (r *repairer) verifyAdoptableIn(dir int, at string) error {
	state, _ := backing.ReadPartition(dir) // a partition that has uploaded nothing has no state
	partition, _ := r.c.registration(state.ID())
	if partition.Shared == "" {
		partition.Shared = bucket.SharedIn(r.SharedDir, r.replicaPath(at))
	}
	entries, err := linux.Entries(dir)
	if err != nil {
		return err
	}
	local := map[string]bool{}
	for _, e := range entries {
		local[e.Name()] = true
	}
	for u, err := range bucket.PagerBelow(r.Store, partition.Shared).Uploads(r.ctx) {
		if err != nil {
			return err
		}
		k, ok := u.Shared()
		if !ok || !u.Has(bucket.KindLog) || !local[backing.SegmentName(k.Start)] {
			continue
		}
		own, _ := marker.Read(dir, segment.FormatBaseOffset(k.Start)+backing.UploadedSuffix) // there may be none
		if own.UploadID == k.Upload {
			continue
		}
		if err := r.verifyListed(path.Join(at, backing.SegmentName(k.Start)), partition, u.Stem.Log()); err != nil {
			return err
		}
	}
	return nil
}

// verifyListed verifies a shared upload by its own metadata. It skips an upload that this volume
// cannot read, because a mount does not adopt that either.
func (r *repairer) verifyListed(at string, partition bucket.Registration, key string) error {
	info, err := r.Store.Head(r.ctx, key)
	if err != nil && !errors.Is(err, objstore.ErrNotFound) {
		return err
	}
	rec, err := remote.MarkerOf(info.Metadata)
	rec.Flags |= marker.FlagShared
	if err != nil || partition.Key(rec, bucket.LogSuffix) != key {
		return nil
	}
	_, err = r.verify(at, r.copies(partition), rec)
	if errors.Is(err, codec.ErrKey) || errors.Is(err, objstore.ErrNotFound) {
		return nil
	}
	return err
}
