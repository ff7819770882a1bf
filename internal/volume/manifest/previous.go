package manifest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/tierfs/tierfs/internal/broker/iggy"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/objstore"
)

// Read returns a stored manifest. It returns nil if there is none, or if no retry can make it
// usable, because such a manifest must not keep the volume from writing its successor.
func Read[M bucket.Manifest | bucket.VolumeManifest](ctx context.Context, s *bucket.Bucket, key string) (*M, error) {
	m, err := bucket.ReadManifest[M](ctx, s, objstore.Info{Key: key})
	switch {
	case errors.Is(err, codec.ErrKey): // final, unless all keys are unavailable
		_, err = s.ActiveName(ctx)
		return nil, err
	case objstore.IsObjectFault(err), errors.Is(err, bucket.ErrNewerManifest):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("read %s: %w", key, err)
	}
	return &m, nil
}

// Resume makes the stored volume manifest the predecessor of the next one, and returns it. It
// returns nil if this volume has none.
func (b *Builder) Resume(ctx context.Context) (*bucket.VolumeManifest, error) {
	m, err := Read[bucket.VolumeManifest](ctx, b.opt.Store, b.VolumeKey())
	if m == nil || m.Volume != b.opt.Owner.Identity().ID {
		return nil, err
	}
	b.previous.Store(m)
	b.meta.inherit(bucket.MetaFile, m.Files[bucket.MetaFile], false)
	return m, nil
}

// carryOver gives each file of an Iggy partition whose content the disk does not show its content in
// the previous manifest. The server truncates a consumer's offset file before each write. Without an
// unreadable anchor, it would refuse a restored partition.
func carryOver(m, previous *bucket.VolumeManifest) {
	for at, state := range m.Logs {
		unreadable := m.Unknown[at]["*"].Omitted != ""
		state.Files = inherit(state.Files, previous.Logs[at].Files, func(name string) bool {
			_, exists := state.Files[name]
			return exists || unreadable
		})
		if unreadable {
			state.FirstTimestamp = cmp.Or(state.FirstTimestamp, previous.Logs[at].FirstTimestamp)
		}

		// A restored partition has no superblock until the server has started.
		if bytes.Equal(m.Unknown[at][iggy.RevisionFile].Content, previous.Unknown[at][iggy.RevisionFile].Content) {
			state.OneReplica = state.OneReplica || previous.Logs[at].OneReplica
		}
		m.Logs[at] = state
	}
}

// inherit adds the previous content of the wanted files that are missing or empty.
func inherit(files, previous map[string][]byte, wanted func(name string) bool) map[string][]byte {
	if files == nil {
		files = map[string][]byte{}
	}
	for name, content := range previous {
		if len(files[name]) == 0 && wanted(name) {
			files[name] = content
		}
	}
	return files
}
