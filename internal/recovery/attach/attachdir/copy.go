package attachdir

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/objstore"
)

// errDamaged reports a source object that cannot be copied, although the store responds.
var errDamaged = errors.New("the object is missing or damaged")

// copySegment copies the objects of a piece's upload into the mount's store. They stay unchanged,
// unless they are foreign or only to is encrypted. The segment's object comes last, and appears
// only if it has the marker's digest. A damaged sidecar object is not copied.
func (d *directory) copySegment(ctx context.Context, p piece, to remote.Segment) error {
	c := p.segment.Copies[0]
	from := remote.Of(*c.Registration, c.Marker)
	failed := func(suffix string, err error) error {
		if err == nil {
			return nil
		}
		if err = fmt.Errorf("copy %s: %w", from.Stem+suffix, err); errors.Is(err, errDamaged) {
			return share.NotAdoptableError{c.Marker.UploadID: err} // the catalog then looks for another copy
		}
		return err
	}
	if to.Marker.LogHash != from.Marker.LogHash { // the digest depends on the key
		return failed(bucket.LogSuffix, d.encodeSegment(ctx, p, from, to))
	}
	for _, suffix := range bucket.Suffixes(c.Marker, d.Volume.Table.Broker().SidecarSuffixes()) {
		if err := d.copyObject(ctx, p, from, to, suffix); err != nil {
			return failed(suffix, err)
		}
	}
	return nil
}

func (d *directory) copyObject(ctx context.Context, p piece, from, to remote.Segment, suffix string) error {
	if suffix == bucket.SidecarSuffix {
		release, err := d.reserve(ctx, p)
		if err != nil {
			return err
		}
		intact, err := from.VerifyIndex(ctx, d.source.Store)
		release()
		switch {
		case err != nil:
			return asDamage(err)
		case !intact: // the directory has index files from another copy, or rebuilt ones
			d.Log.Warn("a sidecar object is missing or damaged; its segment is copied without it", "object", from.Stem+suffix)
			return nil
		}
	}
	isLog := suffix == bucket.LogSuffix
	info, err := d.source.Store.Head(ctx, from.Stem+suffix)
	switch {
	case errors.Is(err, objstore.ErrNotFound) && !isLog: // not every segment has every sidecar file
		return nil
	case err != nil:
		return asDamage(err)
	case isLog && info.Size != remote.StoredSize(from.Marker):
		return fmt.Errorf("%w: it has %d bytes", errDamaged, info.Size)
	}
	r := &objectReader{ctx: ctx, store: d.source.Store, key: from.Stem + suffix, size: info.Size, hash: xxh3.New()}
	defer r.close()
	var metadata map[string]string
	if isLog {
		metadata = d.metadataOf(info, to)
		stop := r.expect(from)
		defer stop()
	}
	// A PUT needs the checksum first. The source's saves a second download of a large object.
	body := objstore.Body{R: r, Size: info.Size, CRC64NVME: info.CRC64NVME}
	if !info.HasCRC || info.Size <= copyChunk {
		body, err = objstore.NewBody(r, info.Size)
	}
	if err == nil {
		err = d.Put(ctx, to.Stem+suffix, body, metadata)
	}
	if err != nil {
		return cmp.Or(r.damage, err) // a store's client may hide the body's error
	}
	return nil
}

// metadataOf returns the metadata for the copy of a segment's object. It keeps the source's topic
// id, so that no catalog takes the copy for an upload of the new topic and serves it unchanged.
func (d *directory) metadataOf(original objstore.Info, to remote.Segment) map[string]string {
	metadata := to.Metadata()
	metadata[layout.TopicIDKey] = cmp.Or(original.Metadata[layout.TopicIDKey], d.Topic.SourceID)
	if epochs := original.Metadata[layout.LeaderEpochKey]; epochs != "" {
		metadata[layout.LeaderEpochKey] = epochs
	}
	return metadata
}

// asDamage marks an error that concerns one object, and would persist after a retry.
func asDamage(err error) error {
	if objstore.IsObjectFault(err) {
		return fmt.Errorf("%w: %v", errDamaged, err)
	}
	return err
}
