package check

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// volumeKey returns the key by which references identify the volume.
func (r *repairer) volumeKey() string { return bucket.JoinKey(r.Prefix, r.id.Name) }

// lacksShared reports whether rec is shared but the registry entry lacks the location of shared
// objects.
func lacksShared(partition bucket.Registration, rec marker.Marker) bool {
	return rec.Shared() && partition.Shared == ""
}

// sharedKey returns the key prefix of the shared objects of the partition in directory at. It
// returns "" if none of the volume's known sharing groups has such objects.
func (r *repairer) sharedKey(at string) (string, error) {
	var groups []string
	for _, reg := range r.c.registry {
		if reg.Shift == 0 {
			groups = append(groups, bucket.SharedDirOf(reg.Shared))
		}
	}
	slices.Sort(groups)
	for _, group := range slices.Compact(append(groups, r.SharedDir)) {
		if group == "" {
			continue
		}
		key := bucket.SharedIn(group, r.replicaPath(at))
		_, exists, err := bucket.PagerBelow(r.Store, key).Peek(r.ctx)
		if err != nil {
			return "", fmt.Errorf("list %s: %w", key, err)
		}
		if exists {
			return key, nil
		}
	}
	return "", nil
}

// replicaPath returns the path of a partition directory without the suffix that the broker appends
// while it moves or deletes the directory.
func (r *repairer) replicaPath(at string) string {
	if r.Rules == nil {
		return at
	}
	partition, _ := r.Rules.Classify(at)
	name := partition.Topic + "-" + partition.Number
	if i := strings.LastIndexByte(at, '/') + 1; strings.HasPrefix(at[i:], name) {
		return at[:i] + name
	}
	return at
}

// referencedUploads returns markers for the shared uploads of a segment that the volume references
// and that have no tombstone.
func (r *repairer) referencedUploads(partition bucket.Registration, inc marker.Incarnation, start uint64) (found []marker.Marker, err error) {
	if partition.Shared == "" {
		return nil, nil
	}
	for u, err := range bucket.PagerOf(r.Store, partition.Shared+"/"+segment.FormatBaseOffset(start)+"-").Uploads(r.ctx) {
		var refIDs []marker.RefID
		if err == nil {
			refIDs, err = r.ownReferences(u, partition.Shift)
		}
		if err != nil {
			return nil, fmt.Errorf("look for shared objects in %s: %w", partition.Shared, err)
		}
		for _, refID := range refIDs {
			rec, ok, err := r.markerFromRef(partition, inc, u.Stem.Log(), refID)
			if err != nil {
				return nil, err
			}
			if ok { // any reference without a tombstone protects the object
				found = append(found, rec)
				break
			}
		}
	}
	return found, nil
}

// ownReferences returns the ids of the volume's references on an upload. After a restore, they can
// include that of the lost disk, which has a tombstone.
func (r *repairer) ownReferences(u bucket.ListedUpload, shift kafka.Shift) (ids []marker.RefID, err error) {
	for _, o := range u.All(bucket.KindRef) {
		if o.Size <= 0 || o.Size > share.MaxControlSize {
			continue
		}
		by, err := objstore.ReadAll(r.ctx, r.c.Store, o.Key, o.Size)
		if err != nil {
			return nil, err
		}
		if ref := share.ReferrerOf(by); ref.Volume == r.volumeKey() && ref.Shift == shift {
			ids = append(ids, o.RefID)
		}
	}
	return ids, nil
}

// withoutOtherPartitions filters the candidates for a marker from a folder that has the uploads of
// several partitions. It keeps those that the directory's manifest names, and those whose metadata
// names the directory. at and own are the directory's path and incarnation.
func (r *repairer) withoutOtherPartitions(at string, own marker.Incarnation, candidates []marker.Marker) (kept []marker.Marker, err error) {
	var m bucket.Manifest
	info, err := r.Store.Head(r.ctx, bucket.ManifestKey(r.Prefix, r.id.Name, own))
	if err == nil {
		m, err = bucket.ReadManifest[bucket.Manifest](r.ctx, r.Store, info)
	}
	if err != nil && !errors.Is(err, objstore.ErrNotFound) && !errors.Is(err, bucket.ErrManifest) {
		return nil, fmt.Errorf("read the manifest of %s: %w", at, err)
	}
	for _, rec := range candidates {
		reg := r.c.registry[rec.Incarnation]
		info, err := r.Store.Head(r.ctx, reg.Key(rec, bucket.LogSuffix))
		if err != nil {
			return nil, fmt.Errorf("look for %s: %w", reg.Key(rec, bucket.LogSuffix), err)
		}
		named := slices.ContainsFunc(m.Records, func(one marker.Marker) bool { return one.UploadID == rec.UploadID })
		if named || info.Metadata[remote.IncarnationKey] == own.String() ||
			info.Metadata[bucket.PartitionNameKey] == r.replicaPath(at) {
			kept = append(kept, rec)
		}
	}
	return kept, nil
}

// markerFromRef builds the marker of the upload that one of the volume's references belongs to. key
// is that of the segment's object. ok is false if the upload is incomplete or has a tombstone.
func (r *repairer) markerFromRef(partition bucket.Registration, inc marker.Incarnation, key string, refID marker.RefID) (rec marker.Marker, ok bool, err error) {
	info, err := r.Store.Head(r.ctx, key)
	if errors.Is(err, objstore.ErrNotFound) {
		return rec, false, nil
	}
	if err != nil {
		return rec, false, fmt.Errorf("look for %s: %w", key, err)
	}
	if rec, err = remote.MarkerOf(info.Metadata); err != nil {
		return rec, false, nil
	}
	rec.Flags |= marker.FlagShared
	rec.Incarnation = inc
	rec.RefID = refID
	if partition.Key(rec, bucket.LogSuffix) != key || remote.StoredSize(rec) != info.Size {
		return rec, false, nil
	}
	ok, err = r.lacksTombstone(rec)
	return rec, ok, err
}

// lacksTombstone reports whether an upload is known to have no tombstone. A marker for an upload that
// has one would lose its object to the next garbage collection.
func (r *repairer) lacksTombstone(rec marker.Marker) (bool, error) {
	exists, err := linux.Exists(r.tombstones, backing.UploadFile(rec))
	return err == nil && !exists, err
}

// recreateReference writes the volume's reference to the shared object of a marker again.
func (r *repairer) recreateReference(dir int, name string) (string, error) {
	rec, err := marker.Read(dir, name)
	if err != nil {
		return "", err
	}
	partition, known := r.c.registry[rec.Incarnation]
	if own, err := r.ownStore(); !own || !known || err != nil {
		return "", err
	}
	err = r.step("hold", func() error { return r.copies(partition).Adopt(r.ctx, rec) })
	if errors.Is(err, share.ErrNotAdoptable) { // the next check reports the object
		return "", nil
	}
	return "recreated this volume's reference to the shared object", err
}
