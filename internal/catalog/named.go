package catalog

import (
	"context"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/marker"
)

// Named is an upload that a manifest names.
type Named struct {
	Marker marker.Marker
	// Stem is the common prefix of the upload's keys under the prefixes that the caller named, and
	// Literal is that prefix as the manifest has it. They differ in a copied bucket. A volume may
	// read from either.
	Stem, Literal string
	// Prefix is the prefix of the volume that registered the upload, at that time.
	Prefix string
	// OtherVolume is set if another volume stored the upload, and this volume only reads it.
	OtherVolume bool
	SourceEnd   uint64 // see [bucket.Registration.SourceEnd]
	// Manifest is the incarnation of the directory whose manifest this is. Current is false if the
	// volume is known to have removed that directory.
	Manifest marker.Incarnation
	Current  bool
}

// EachNamed calls visit, one call at a time, for each upload that a partition manifest of the volume
// names. It returns a finding for each manifest of a current directory that cannot be read.
func (c *Catalog) EachNamed(ctx context.Context, v *Volume, visit func(Named)) (map[marker.Incarnation]Finding, error) {
	removed := v.removed()
	findings := map[marker.Incarnation]Finding{}
	var mu sync.Mutex
	err := each(ctx, slices.Collect(maps.Keys(v.manifests)), func(ctx context.Context, inc marker.Incarnation) error {
		m, problem, err := readManifest[bucket.Manifest](ctx, c.opt.Store, v.manifests[inc])
		mu.Lock()
		defer mu.Unlock()
		if problem != nil && !removed[inc] {
			findings[inc] = *problem
		}
		if m == nil {
			return err
		}
		for _, rec := range m.Records {
			literal := m.Registry[rec.Incarnation.String()]
			n := Named{Marker: rec, Literal: literal.Stem(rec), Prefix: prefixOf(literal), OtherVolume: literal.Apart}
			n.SourceEnd = literal.SourceEnd
			n.Manifest = inc
			n.Current = !removed[inc]
			n.Stem = n.Literal
			if !v.elsewhere {
				n.Stem = c.rebased(literal).Stem(rec)
			}
			visit(n)
		}
		return nil
	})
	return findings, err
}

// removed returns the incarnations of the directories that the volume no longer has.
func (v *Volume) removed() map[marker.Incarnation]bool {
	out := map[marker.Incarnation]bool{}
	for _, dirs := range v.dirs {
		for _, d := range dirs {
			out[d.inc] = !d.current
		}
	}
	return out
}

// prefixOf returns the prefix under which a registration was made.
func prefixOf(reg bucket.Registration) string {
	parts := strings.Split(reg.Prefix, "/")
	// The key ends with the volume's name, the directory's path and the incarnation.
	return strings.Join(parts[:max(0, len(parts)-2-len(strings.Split(reg.Path, "/")))], "/")
}

// volumeDirOf returns the key prefix that the volume had when it made a registration.
func volumeDirOf(reg bucket.Registration) string {
	dir := path.Dir(reg.Prefix) // without the incarnation
	for range strings.SplitSeq(reg.Path, "/") {
		dir = path.Dir(dir)
	}
	return dir
}

// ManifestTime returns when the volume's own manifest was stored. It is zero if there is none, or if
// the bucket is a copy, where the times of objects say nothing about their order.
func (v *Volume) ManifestTime() time.Time {
	if v.copied(v.manifestStamp) {
		return time.Time{}
	}
	return v.manifestStamp.stored
}

// Outside reads the volume whose keys begin with dir, which is under another prefix of the bucket.
// The result is not a source for any [Log]. It is nil if there is no such volume.
func (c *Catalog) Outside(ctx context.Context, dir string) (*Volume, error) {
	if !bucket.ValidName(path.Base(dir)) || path.Clean(dir) != dir || path.IsAbs(dir) || strings.HasPrefix(dir, "..") {
		return nil, nil
	}
	v := &Volume{Name: dir, dir: dir, elsewhere: true}
	if err := c.readVolume(ctx, v); err != nil || v.Seen.IsZero() {
		return nil, err
	}
	return v, nil
}
