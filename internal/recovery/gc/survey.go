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

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// survey is what [Prepare] has read from the store.
type survey struct {
	Options
	catalog *catalog.Catalog
	volumes []*removal // one, unless a cluster is removed
	cluster string     // their cluster id; empty if it is unknown
	earlier *earlier   // nil unless only the earlier volumes of a name are removed
	shared  sharedObjects
	// points are the recovery points that no remaining volume needs.
	points, summaries []object
	commands          []object // what attach and realign have left of the removed cluster
	begun             bool     // an earlier run has left its [bucket.ClusterRemovalKey]

	private map[string]bool            // stems of the private uploads that are to be removed
	uploads map[string]*upload         // all shared uploads, by stem
	needed  map[string]*catalog.Volume // one volume that needs an upload, by its stem
	clones  map[string]bool            // key prefixes of the other volumes that are clones
	refusal error

	remaining map[string]*catalog.Volume // the other volumes, by their key prefixes
}

// removal is the part of a survey and of a plan that concerns one volume.
type removal struct {
	*catalog.Volume // has only a name if the store has no key below that
	own             *ownObjects
	claim           *claim
	id              string // of the volume, for references that are written again
	// named are the references that the volume's manifests name, by the stem of their upload.
	named map[string]marker.RefID
	// origins are the prefixes from which the volumes and the shared objects were copied. The
	// references in the copy still name those.
	origins map[string]bool

	releases []share.Release // each deletes its upload if no other reference remains
	drops    []share.Release // for these, only the reference is deleted
}

func (s *survey) addVolume(v *catalog.Volume) {
	s.volumes = append(s.volumes, &removal{Volume: v, named: map[string]marker.RefID{}, origins: map[string]bool{}})
}

// removed returns the volumes of which the plan deletes objects.
func (s *survey) removed() (volumes []*catalog.Volume) {
	for _, v := range s.volumes {
		volumes = append(volumes, v.Volume)
	}
	return volumes
}

// refuse records why nothing may be deleted, unless there is a reason already.
func (s *survey) refuse(err error) { s.refusal = cmp.Or(s.refusal, err) }

// refuseFor is like refuse, but names the volume if there are several.
func (s *survey) refuseFor(v *removal, err error) {
	if len(s.volumes) > 1 {
		err = fmt.Errorf("%s: %w", v.Name, err)
	}
	s.refuse(err)
}

// findReferences reads the shared objects, and decides which references are the volumes'.
func (s *survey) findReferences(ctx context.Context) error {
	var outside []string
	for _, v := range s.volumes {
		groups, err := s.readManifests(ctx, v)
		if err != nil {
			return err
		}
		outside = append(outside, groups...)
	}
	slices.Sort(outside)
	if err := s.shared.list(ctx, s.Options, bucket.JoinKey(s.SharePrefix, bucket.SharedDir)+"/", false); err != nil {
		return fmt.Errorf("shared objects: %w", err)
	}
	for _, v := range s.volumes {
		if len(v.origins) == 0 && len(v.named) == 0 {
			s.guessOrigin(v)
		}
	}
	for _, group := range slices.Compact(outside) {
		if err := s.shared.list(ctx, s.Options, group+"/", true); err != nil && !errors.Is(err, objstore.ErrAuth) {
			return fmt.Errorf("shared objects: %w", err)
		}
	}
	for _, u := range s.shared.uploads {
		s.uploads[string(u.stem)] = u
		for _, r := range u.refs {
			for _, v := range s.volumes {
				if v.wrote(u, r) && (s.earlier == nil || s.earlier.wrote(r, v.Owner.Volume)) {
					r.of = v
				}
			}
		}
	}
	return nil
}

// findPoints sets s.points. cluster is the id of the cluster to remove, or "".
func (s *survey) findPoints(ctx context.Context, cluster string) error {
	unused, err := s.catalog.UnusedPoints(ctx, s.removed(), s.earlier != nil, cluster)
	for _, o := range unused {
		s.points = append(s.points, object{o.Key, o.Size, o.Modified})
	}
	return err
}

// readManifests fills in named and origins. It returns the groups under other share prefixes in
// which the volume may have references: a fork takes them in the group of its original, and an
// attach in the group of its source.
func (s *survey) readManifests(ctx context.Context, v *removal) ([]string, error) {
	outside := map[string]bool{}
	findings, err := s.catalog.EachNamed(ctx, v.Volume, func(n catalog.Named) {
		if !n.Marker.Shared() {
			return
		}
		if n.Stem != n.Literal || !strings.HasPrefix(n.Literal, bucket.JoinKey(s.SharePrefix, bucket.SharedDir)+"/") {
			outside[bucket.SharedDirOf(n.Literal)] = true
		}
		if !n.OtherVolume && v.OwnsReferences() {
			v.named[n.Stem] = n.Marker.RefID
		}
		if n.Stem != n.Literal && n.Prefix != s.Prefix {
			v.origins[n.Prefix] = true
		}
	})
	for _, f := range slices.Concat(v.Findings, slices.Collect(maps.Values(findings))) {
		if f.Kind == catalog.Unsupported {
			s.refuse(fmt.Errorf("%w: %s; use that version", ErrNewerVersion, f))
		}
	}
	delete(outside, "")
	return slices.Sorted(maps.Keys(outside)), err
}

// guessOrigin recognizes a copied bucket without the volume's manifests: no reference names a volume
// under our prefix, and all name one other prefix.
func (s *survey) guessOrigin(removed *removal) {
	prefixes := map[string]bool{}
	for _, u := range s.shared.uploads {
		for _, r := range u.refs {
			if r.by.Volume == "" {
				continue
			}
			v := s.catalog.Volume(path.Base(r.by.Volume))
			if v != nil && v.Owner.Volume != cmp.Or(r.by.ID, v.Owner.Volume) && prefixOf(r.by.Volume) != s.Prefix {
				continue // a fork's
			}
			prefixes[prefixOf(r.by.Volume)] = true
		}
	}
	if s.SharePrefix == s.Prefix && len(prefixes) == 1 && !prefixes[s.Prefix] {
		removed.origins = prefixes
	}
}

// wrote reports whether a reference was written under the volume's name.
func (v *removal) wrote(u *upload, r *reference) bool {
	switch {
	case r.by.Volume == "": // empty or oversized: only a manifest can say that tierfs wrote it
		id, named := v.named[string(u.stem)]
		return !u.outside && named && id == r.id
	case u.outside:
		return r.by.Volume == v.own.dir && (r.by.ID == "" || r.by.ID == v.Owner.Volume)
	}
	return v.isName(r.by.Volume)
}

// isName reports whether a reference or a member object under our share prefix means the volume.
func (v *removal) isName(dir string) bool {
	return dir == v.own.dir || (len(v.origins) > 0 && path.Base(dir) == v.Name && v.origins[prefixOf(dir)])
}

// users returns the removed volumes that have a reference on an upload, or whose manifests name it.
func (s *survey) users(u *upload) (users []*removal) {
	for _, v := range s.volumes {
		if v.named[string(u.stem)] != 0 || slices.ContainsFunc(u.refs, func(r *reference) bool { return r.of == v }) {
			users = append(users, v)
		}
	}
	return users
}

// leavesLogs reports whether an upload is no longer part of the volumes' logs once their
// references are deleted. A clone's references keep the objects, but no original is restored from them.
func (s *survey) leavesLogs(u *upload) bool {
	return !slices.ContainsFunc(u.refs, func(r *reference) bool {
		if r.of != nil {
			return false
		}
		dir := r.by.Volume
		if !u.outside && slices.ContainsFunc(s.volumes, func(v *removal) bool { return v.origins[prefixOf(dir)] }) {
			dir = bucket.JoinKey(s.Prefix, path.Base(dir))
		}
		return s.volumes[0].Clone() || !s.clones[dir]
	})
}

// referrers returns, by stem, the volumes other than clones that keep a reference on each shared
// upload. It leaves out an upload that an unknown volume or another topic references.
func (s *survey) referrers() map[string][]*catalog.Volume {
	all := map[string][]*catalog.Volume{}
	for stem, u := range s.uploads {
		for _, r := range u.refs {
			if r.of != nil || s.clones[r.by.Volume] {
				continue
			}
			v := s.remaining[r.by.Volume]
			if v == nil || r.by.Shift != u.removedShift() {
				delete(all, stem)
				break
			}
			all[stem] = append(all[stem], v)
		}
	}
	return all
}

// lastOfCluster reports whether no other volume remains whose daily sweep would delete shared uploads
// that have no reference.
func (s *survey) lastOfCluster() bool {
	removed := s.removed()
	return s.earlier == nil && !slices.ContainsFunc(s.catalog.Volumes(), func(v *catalog.Volume) bool {
		return !slices.Contains(removed, v) && !v.Clone() &&
			(v.Cluster == s.cluster || v.Cluster == "" || s.cluster == "")
	})
}

// groupsOfOthers returns the groups in which another volume has a reference.
func (s *survey) groupsOfOthers() map[string]bool {
	groups := map[string]bool{}
	for _, u := range s.shared.uploads {
		if slices.ContainsFunc(u.refs, func(r *reference) bool { return r.of == nil && r.by.Volume != "" }) {
			groups[bucket.SharedDirOf(string(u.stem))] = true
		}
	}
	return groups
}
