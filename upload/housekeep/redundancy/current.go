package redundancy

import (
	"context"
	"errors"
	"path"
	"slices"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// sampledUploads is how many of the last misaligned uploads have their references read. The replicas
// that still upload are among their volumes.
const sampledUploads = 4

var errNoManifest = errors.New("the volume has no manifest")

// ofCurrentReplicas returns those of the ascending uploads that a current replica has. A volume keeps
// its references long after a realignment or a reassignment, so only its manifests show that. All
// uploads count if a volume has no usable manifests.
func (mt meter) ofCurrentReplicas(ctx context.Context, partition string, uploads []upload) ([]upload, error) {
	volumes, err := mt.referrers(ctx, uploads[max(0, len(uploads)-sampledUploads):])
	if err != nil {
		return nil, err
	}

	for _, volume := range volumes {
		// The volume of a lost disk never changes its manifests again.
		isGone := volume != "" && !slices.Contains(mt.members, path.Base(volume))
		if isGone {
			continue
		}

		segments, err := mt.segmentsOf(ctx, volume, partition)
		if objstore.Retryable(err) || errors.Is(err, objstore.ErrOpen) {
			return nil, err
		}
		for i, u := range uploads {
			isUpload := func(rec marker.Marker) bool { return rec.Start == u.start && rec.LogHash == u.digest }
			if err != nil || slices.ContainsFunc(segments, isUpload) {
				uploads[i].current = true
				_, uploads[i].volume = path.Split(volume)
			}
		}
	}
	return slices.DeleteFunc(uploads, func(u upload) bool { return !u.current }), nil
}

// referrers returns the key prefixes of the volumes that reference uploads, with "" for a damaged
// reference. It omits the references of attached topics.
func (mt meter) referrers(ctx context.Context, uploads []upload) (volumes []string, _ error) {
	for _, u := range uploads {
		for _, ref := range u.refs {
			var body []byte
			var err error
			if ref.Size > 0 && ref.Size <= share.MaxControlSize {
				body, err = objstore.ReadAll(ctx, mt.store, ref.Key, ref.Size)
			}
			if errors.Is(err, objstore.ErrNotFound) {
				continue
			}
			if err != nil {
				return nil, err
			}

			by := share.ReferrerOf(body)
			if by.Shift == 0 && !slices.Contains(volumes, by.Volume) {
				volumes = append(volumes, by.Volume)
			}
		}
	}
	return volumes, nil
}

// segmentsOf returns the uploaded segments of a volume's replica, or nil if it has none.
func (mt meter) segmentsOf(ctx context.Context, volume, partition string) (_ []marker.Marker, err error) {
	keys, cached := mt.manifests[volume]
	if !cached && volume != "" {
		keys, err = bucket.ManifestKeys(ctx, mt.store, "", volume)
		mt.manifests[volume] = keys
	}
	switch {
	case err != nil:
		return nil, err
	case keys == nil:
		return nil, errNoManifest
	case keys[partition] == "":
		return nil, nil
	}

	m, err := bucket.ReadManifest[bucket.Manifest](ctx, mt.store, objstore.Info{Key: keys[partition]})
	if errors.Is(err, objstore.ErrNotFound) {
		return nil, nil
	}
	return m.Records, err
}
