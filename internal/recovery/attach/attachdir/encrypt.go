package attachdir

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// encodeSegment puts the objects of to, given an upload of the piece that is plain or foreign. It needs
// no disk space, and instead downloads a large segment several times.
func (d *directory) encodeSegment(ctx context.Context, p piece, from, to remote.Segment) (err error) {
	release, err := d.reserveLong(ctx, p)
	if err != nil {
		return err
	}
	defer release()
	info, err := d.source.Store.Head(ctx, from.Key())
	if err != nil {
		return asDamage(err)
	}
	digest := d.plainMarker(from.Marker).LogHash
	r := &objectReader{ctx: ctx, store: d.source.Store, decoded: from.Reader(d.source.Store), size: from.Marker.Size, digest: &digest, hash: xxh3.New()}
	defer r.close()
	defer func() {
		if err != nil {
			err = cmp.Or(r.damage, err) // a store's client may hide the body's error
		}
	}()
	content := remote.Content{Key: d.key, Log: objstore.Body{R: r, Size: r.size, CRC64NVME: info.CRC64NVME}}
	if err := d.addSidecars(ctx, p, from, &content); err != nil {
		return err
	}
	hasChecksums := from.Marker.Flags&marker.FlagBlockChecksums != 0
	if hasChecksums || !info.HasCRC || from.Marker.Encoding != remote.Plain {
		hasher := remote.NewHasher(d.Store)
		var w io.Writer = hasher
		if hasChecksums { // the uploaded block checksums are bound to the plain digest
			content.BlockChecksums = &segment.BlockChecksumsWriter{}
			w = io.MultiWriter(hasher, content.BlockChecksums)
		}
		if _, err := io.Copy(w, io.NewSectionReader(r, 0, r.size)); err != nil {
			return err
		}
		content.Log = hasher.Body(r, r.size)
	}
	// The marker has fixed the stored size already, so this store has no compression settings.
	encoded, err := remote.Encode(ctx, bucket.New(nil, codec.StaticKeys{d.key}), to.Marker, content)
	if err != nil {
		return err
	}
	defer encoded.Close()
	for _, body := range encoded.Bodies {
		var metadata map[string]string
		if body.Suffix == bucket.LogSuffix {
			metadata = d.metadataOf(info, to)
		}
		if err := d.Put(ctx, to.Stem+body.Suffix, body.Body, metadata); err != nil {
			return err
		}
	}
	return nil
}

// addSidecars adds the sidecar files of an upload to the content of its copy.
func (d *directory) addSidecars(ctx context.Context, p piece, from remote.Segment, content *remote.Content) error {
	files, err := d.uploadedSidecars(ctx, from)
	if errors.Is(err, errDamaged) && from.Shift == 0 { // without a shift, the served files are the uploaded ones
		files, err = d.log.Sidecars(ctx, p.index)
	}
	if err != nil {
		return err
	}
	indexSize := from.Marker.IndexSize
	if n := int64(len(files[bucket.IndexSuffix])); indexSize > 0 && n != indexSize {
		return fmt.Errorf("%w: its index has %d bytes instead of %d", errDamaged, n, indexSize)
	}
	for _, suffix := range slices.Sorted(maps.Keys(files)) {
		f := remote.SidecarFile{Suffix: suffix, Size: int64(len(files[suffix])), R: bytes.NewReader(files[suffix])}
		if suffix == bucket.IndexSuffix && indexSize > 0 {
			content.Index = &f
		} else if suffix != bucket.ChecksumsSuffix {
			content.Others = append(content.Others, f)
		}
	}
	return nil
}

// uploadedSidecars returns the sidecar files of an upload as they are stored, by suffix.
func (d *directory) uploadedSidecars(ctx context.Context, from remote.Segment) (map[string][]byte, error) {
	files := map[string][]byte{}
	for _, suffix := range bucket.Suffixes(from.Marker, d.Volume.Table.Broker().SidecarSuffixes()) {
		if suffix == bucket.LogSuffix {
			continue
		}
		info, err := d.source.Store.Head(ctx, from.Stem+suffix)
		required := suffix == bucket.SidecarSuffix || (suffix == bucket.IndexSuffix && from.Marker.IndexSize > 0)
		switch {
		case errors.Is(err, objstore.ErrNotFound) && !required:
		case err != nil:
			return nil, asDamage(err)
		case info.Size > remote.MaxSidecarSize:
			return nil, fmt.Errorf("%w: its %s object has %d bytes", errDamaged, suffix, info.Size)
		case info.Size == 0:
			files[suffix] = nil
		default:
			files[suffix], err = from.ReadSidecar(ctx, d.source.Store, suffix, info.Size)
			if err != nil {
				return nil, asDamage(err)
			}
		}
	}
	object, combined := files[bucket.SidecarSuffix]
	if !combined {
		return files, nil
	}
	files, err := remote.ParseSidecar(object)
	if errors.Is(err, remote.ErrSidecar) {
		err = fmt.Errorf("%w: %v", errDamaged, err)
	}
	return files, err
}
