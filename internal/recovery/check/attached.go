package check

import (
	"context"
	"errors"
	"fmt"
	"path"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// Neither the key nor the metadata of an object says that a volume has it attached. A marker or a
// registry entry that is rebuilt from those alone would serve the source's leader epochs and
// producer ids.

// shiftOf returns the shift of a marker's segment, or zero if its registry entry is unreadable.
func (c *checker) shiftOf(rec marker.Marker) kafka.Shift {
	reg, _ := c.registration(rec.Incarnation) // a finding of its own
	return reg.Shift
}

// differs reports whether a local segment, of which w is the walk, lacks the served bytes of its
// marker. An attached segment is compared with its object. If that is unusable, which has a finding
// of its own, only the segment's checksums count.
func (c *checker) differs(ctx context.Context, rec marker.Marker, w walkResult) (bool, error) {
	reg, _ := c.registration(rec.Incarnation) // a finding of its own
	original, ok, err := remote.Of(reg, rec).Original(ctx, c.Store)
	if ok || err != nil {
		return !original.Matches(w.hash), err
	}
	return w.err != nil && rec.Flags&marker.FlagBlockChecksums == 0, nil
}

// mayBeAttached reports whether an incarnation that was found in the directory at may have a shift.
// A directory's own incarnation never has one.
func (r *repairer) mayBeAttached(inc marker.Incarnation, at string) bool {
	var state backing.PartitionState
	err := inDir(r.Root, path.Join(".", at), func(dir int) (err error) {
		state, err = backing.ReadPartition(dir)
		return err
	})
	return err != nil || state.ID() != inc
}

// registerFromManifest rebuilds the registry entry of an incarnation from a manifest in one of the
// volume's key directories, and reports whether a manifest has it.
func (r *repairer) registerFromManifest(dirs []string, inc marker.Incarnation) (bool, error) {
	for _, dir := range dirs {
		reg, err := r.searchManifests(dir, inc)
		if err != nil {
			return false, fmt.Errorf("read the manifests of %s: %w", dir, err)
		}
		if reg.Check(inc.String()) != nil {
			continue
		}
		return r.writeRegistration(inc, reg, "a manifest")
	}
	return false, nil
}

// searchManifests returns the entry for inc in the partition manifests under dir, or the zero value.
func (r *repairer) searchManifests(dir string, inc marker.Incarnation) (reg bucket.Registration, err error) {
	for o, err := range bucket.PagerOf(r.Store, bucket.VolumeManifestKey("", dir)+"-").Objects(r.ctx) {
		if err != nil {
			return reg, err
		}
		switch m, err := bucket.ReadManifest[bucket.Manifest](r.ctx, r.Store, o); {
		case err == nil:
			reg = m.Registry[inc.String()]
		case !objstore.IsObjectFault(err) && !errors.Is(err, bucket.ErrNewerManifest):
			return reg, err
		}
		if reg.Prefix != "" {
			break
		}
	}
	return reg, nil
}

// withoutOtherTopics removes the candidates for a marker in dir that have no shift, although their
// object belongs to another topic. The volume may still reference the objects of a deleted topic
// that was attached again under its old name.
func (r *repairer) withoutOtherTopics(dir int, candidates []marker.Marker) (kept []marker.Marker, err error) {
	about, _ := durable.ReadFile(dir, bucket.TopicFile, maxMetadata) // without it, no topic matches
	for _, rec := range candidates {
		if reg := r.c.registry[rec.Incarnation]; reg.Shift == 0 {
			info, err := r.Store.Head(r.ctx, reg.Key(rec, bucket.LogSuffix))
			if err != nil {
				return nil, fmt.Errorf("look for %s: %w", reg.Key(rec, bucket.LogSuffix), err)
			}
			if topic := info.Metadata[layout.TopicIDKey]; topic != "" && topic != kafka.TopicID(about) {
				continue
			}
		}
		kept = append(kept, rec)
	}
	return kept, nil
}
