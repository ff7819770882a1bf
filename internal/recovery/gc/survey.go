package gc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/archive/catalog"
	"github.com/tierfs/tierfs/internal/format/sharekey"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// survey is what [Prepare] has read from the store.
type survey struct {
	Options
	catalog *catalog.Catalog
	volume  *catalog.Volume // has only a name if the store has no key below that
	earlier *earlier        // nil if the whole volume is removed
	own     *ownObjects
	shared  sharedObjects
	points  []object // the recovery points that no remaining volume needs

	private map[string]bool    // stems of the private uploads that are to be removed
	uploads map[string]*upload // all shared uploads, by stem
	// named are the references that the volume's manifests name, by the stem of their upload.
	named map[string]marker.RefID
	// origins are the prefixes from which the volumes and the shared objects were copied. The
	// references in the copy still name those.
	origins map[string]bool
	needed  map[string]*catalog.Volume // one volume that needs an upload, by its stem
	clones  map[string]bool            // key prefixes of the other volumes that are clones
	refusal error
}

func (s *survey) refuse(err error) { s.refusal = cmp.Or(s.refusal, err) }

// findReferences reads the shared objects, and decides which references are the volume's.
func (s *survey) findReferences(ctx context.Context) error {
	outside, err := s.readManifests(ctx)
	if err != nil {
		return err
	}
	if err := s.shared.list(ctx, s.Options, storefmt.JoinKey(s.SharePrefix, sharekey.Dir)+"/", false); err != nil {
		return fmt.Errorf("shared objects: %w", err)
	}
	if len(s.origins) == 0 && len(s.named) == 0 {
		s.guessOrigin()
	}
	for _, group := range outside {
		if err := s.shared.list(ctx, s.Options, group+"/", true); err != nil && !errors.Is(err, objstore.ErrAuth) {
			return fmt.Errorf("shared objects: %w", err)
		}
	}
	for _, u := range s.shared.uploads {
		s.uploads[string(u.stem)] = u
		for _, r := range u.refs {
			r.ours = s.wrote(u, r) && (s.earlier == nil || s.earlier.wrote(r, s.volume.Owner.Volume))
		}
	}
	return nil
}

// findPoints sets s.points.
func (s *survey) findPoints(ctx context.Context) error {
	unused, err := s.catalog.UnusedPoints(ctx, s.volume, s.earlier != nil)
	for _, o := range unused {
		s.points = append(s.points, object{o.Key, o.Size, o.Modified})
	}
	return err
}

// readManifests fills in named and origins. It returns the groups under other share prefixes in
// which the volume may have references: a fork takes them in the group of its original, and an
// attach in the group of its source.
func (s *survey) readManifests(ctx context.Context) ([]string, error) {
	outside := map[string]bool{}
	findings, err := s.catalog.EachNamed(ctx, s.volume, func(n catalog.Named) {
		if !n.Marker.Shared() {
			return
		}
		if n.Stem != n.Literal || !strings.HasPrefix(n.Literal, storefmt.JoinKey(s.SharePrefix, sharekey.Dir)+"/") {
			outside[sharekey.DirOf(n.Literal)] = true
		}
		if !n.OtherVolume && s.volume.OwnsReferences() {
			s.named[n.Stem] = n.Marker.Hold
		}
		if n.Stem != n.Literal && n.Prefix != s.Prefix {
			s.origins[n.Prefix] = true
		}
	})
	for _, f := range slices.Concat(s.volume.Findings, slices.Collect(maps.Values(findings))) {
		if f.Kind == catalog.Unsupported {
			s.refuse(fmt.Errorf("%w: %s; use that version", ErrNewerVersion, f))
		}
	}
	delete(outside, "")
	return slices.Sorted(maps.Keys(outside)), err
}

// guessOrigin recognizes a copied bucket without the volume's manifests: no reference names a volume
// under our prefix, and all name one other prefix.
func (s *survey) guessOrigin() {
	prefixes := map[string]bool{}
	for _, u := range s.shared.uploads {
		for _, r := range u.refs {
			if r.by.Volume == "" {
				continue
			}
			if v := s.catalog.Volume(path.Base(r.by.Volume)); v != nil && v.Owner.Volume != cmp.Or(r.by.ID, v.Owner.Volume) && prefixOf(r.by.Volume) != s.Prefix {
				continue // a fork's
			}
			prefixes[prefixOf(r.by.Volume)] = true
		}
	}
	if s.SharePrefix == s.Prefix && len(prefixes) == 1 && !prefixes[s.Prefix] {
		s.origins = prefixes
	}
}

// wrote reports whether a reference was written under the volume's name.
func (s *survey) wrote(u *upload, r *reference) bool {
	switch {
	case r.by.Volume == "": // empty or oversized: only a manifest can say that tierfs wrote it
		return !u.outside && s.named[string(u.stem)] == r.id
	case u.outside:
		return r.by.Volume == s.own.dir && (r.by.ID == "" || r.by.ID == s.volume.Owner.Volume)
	}
	return s.isName(r.by.Volume)
}

// isName reports whether a reference or a member object under our share prefix means the volume.
func (s *survey) isName(dir string) bool {
	return dir == s.own.dir || path.Base(dir) == s.volume.Name && s.origins[prefixOf(dir)]
}

// leavesHistory reports whether an upload is no longer part of the volume's history once its
// references are deleted. A clone's references keep the objects, but no original is restored from them.
func (s *survey) leavesHistory(u *upload) bool {
	return !slices.ContainsFunc(u.refs, func(r *reference) bool {
		dir := r.by.Volume
		if s.origins[prefixOf(dir)] && !u.outside {
			dir = storefmt.JoinKey(s.Prefix, path.Base(dir))
		}
		return !r.ours && (s.volume.Clone() || !s.clones[dir])
	})
}

// lastOfCluster reports whether no other volume remains whose daily sweep would delete shared uploads
// that have no reference.
func (s *survey) lastOfCluster() bool {
	return s.earlier == nil && !slices.ContainsFunc(s.catalog.Volumes(), func(v *catalog.Volume) bool {
		return v != s.volume && !v.Clone() && (v.Cluster == s.volume.Cluster || v.Cluster == "" || s.volume.Cluster == "")
	})
}

// groupsOfOthers returns the groups in which another volume has a reference.
func (s *survey) groupsOfOthers() map[string]bool {
	groups := map[string]bool{}
	for _, u := range s.shared.uploads {
		if slices.ContainsFunc(u.refs, func(r *reference) bool { return !r.ours && r.by.Volume != "" }) {
			groups[sharekey.DirOf(string(u.stem))] = true
		}
	}
	return groups
}
