package manifest

import (
	"context"
	"log/slog"
	"sync/atomic"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/marker"
)

// Options configure a Builder.
type Options struct {
	Disk     *disk.Disk
	Registry *backing.Registry
	Owner    *ownership.Manager
	Store    *bucket.Bucket
	Prefix   string // the prefix of the volume's keys
	Log      *slog.Logger
}

// A Builder builds the manifests of one volume. Its methods may be called in parallel.
type Builder struct {
	opt       Options
	unknown   UnknownScanner
	faulty    atomic.Int64 // how many partitions had a bad file in the last volume manifest
	lacksMeta atomic.Bool  // the disk had lost meta.properties then
	meta      intactFile
	// previous is the last volume manifest. It has a timestamp only if it is from the store.
	previous atomic.Pointer[bucket.VolumeManifest]
}

// New returns the Builder of a volume.
func New(opt Options) *Builder { return &Builder{opt: opt} }

// Key returns the key of an incarnation's manifest. It takes no lock.
func (b *Builder) Key(inc marker.Incarnation) string {
	return bucket.ManifestKey(b.opt.Prefix, b.opt.Owner.Name(), inc)
}

// VolumeKey returns the key of the volume's manifest.
func (b *Builder) VolumeKey() string {
	return bucket.VolumeManifestKey(b.opt.Prefix, b.opt.Owner.Name())
}

// Delete deletes the manifests of incarnations that have no segments left. It only logs a
// failure, because a leftover manifest describes no existing segment.
func (b *Builder) Delete(ctx context.Context, of []marker.Incarnation) {
	keys := make([]string, len(of))
	for i, inc := range of {
		keys[i] = b.Key(inc)
	}
	if len(keys) == 0 {
		return
	}
	if err := b.opt.Store.Delete(ctx, keys...); err != nil {
		b.opt.Log.Debug("cannot delete the manifests of removed partitions from the store", "first", keys[0], "err", err)
	}
}
