package gc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"

	"github.com/tierfs/tierfs/internal/archive/catalog"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/store/listing"
	"github.com/tierfs/tierfs/objstore"
)

// findNeeded reads the manifests of all other volumes, and records the uploads that they need.
func (s *survey) findNeeded(ctx context.Context) error {
	outside, err := s.outsideVolumes(ctx)
	if err != nil {
		return err
	}
	for _, v := range slices.Concat(s.catalog.Volumes(), outside) {
		if v == s.volume && s.earlier == nil {
			continue
		}
		dir := v.Name
		if !slices.Contains(outside, v) {
			dir = storefmt.JoinKey(s.Prefix, v.Name)
		}
		s.clones[dir] = v.Clone()
		if err := s.addNeeds(ctx, v, slices.Contains(outside, v)); err != nil {
			return err
		}
	}
	return nil
}

// addNeeds records the uploads that one volume needs. outside is set if the volume is under another
// prefix.
func (s *survey) addNeeds(ctx context.Context, v *catalog.Volume, outside bool) error {
	names := 0
	namesOurs := false
	damaged, err := s.catalog.EachNamed(ctx, v, func(n catalog.Named) {
		if v == s.volume && s.earlier.directories[n.Manifest] || v != s.volume && !n.Current {
			return
		}
		names++
		for _, stem := range []string{n.Stem, n.Literal} {
			u := s.uploads[stem]
			namesOurs = namesOurs || s.private[stem] || u != nil && !u.outside
			if s.private[stem] || u != nil && s.endangers(u, n) {
				s.needed[stem] = v
			}
		}
	})
	id := s.volume.Owner.Volume
	switch {
	case err != nil:
		return fmt.Errorf("volume %s: %w", v.Name, err)
	case v == s.volume:
		for inc, f := range damaged {
			if !s.earlier.directories[inc] {
				s.refuse(fmt.Errorf("%w: %s; run the command again when the mount has rewritten that manifest", ErrUndecided, f))
			}
		}
	case id == "" || s.earlier != nil:
	case outside && v.Owner.Volume == id && (namesOurs || names == 0 && v.Running && v.Owner.Epoch > s.volume.Owner.Epoch && len(s.origins) == 0):
		s.refuse(fmt.Errorf("%w: its disk, or a copy of the disk, was mounted with the prefix %q and may still use the "+
			"objects under this prefix; if that volume is gone too, remove it under that prefix first", ErrInUse, prefixOf(v.Name)))
	case v.Owner.CloneOf == id && (len(damaged) > 0 || v.Files == nil && names == 0):
		for stem := range s.private { // the clone may read any of them
			s.needed[stem] = v
		}
	}
	return nil
}

// endangers reports whether the removal would take an upload from a volume whose manifest names it:
// the volume relies on a reference that is removed, or its own is missing and no other one remains.
func (s *survey) endangers(u *upload, n catalog.Named) bool {
	_, others := u.count()
	return others == 0 || slices.ContainsFunc(u.refs, func(r *reference) bool { return r.ours && r.id == n.Marker.Hold })
}

// outsideVolumes returns the volumes under other prefixes of the bucket that may need objects under
// this one. References and member objects name some. A fork, or a disk whose prefix was changed,
// keeps its name, so that name is also tried under the neighboring prefixes.
func (s *survey) outsideVolumes(ctx context.Context) (volumes []*catalog.Volume, err error) {
	dirs := map[string]bool{}
	for dir := range s.shared.members {
		dirs[dir] = true
	}
	for _, u := range s.shared.uploads {
		for _, r := range u.refs {
			dirs[r.by.Volume] = true
		}
	}
	parent := prefixOf(s.Prefix)
	dirs[storefmt.JoinKey(parent, s.volume.Name)] = true
	for _, below := range slices.Compact([]string{parent, s.Prefix}) {
		names, err := subDirectories(ctx, s.Store, below)
		if err != nil && !errors.Is(err, objstore.ErrAuth) { // the credentials may be for our prefix only
			return nil, err
		}
		for _, name := range names {
			dirs[storefmt.JoinKey(below, name, s.volume.Name)] = true
		}
	}
	for _, dir := range slices.Sorted(maps.Keys(dirs)) {
		if dir == "" || prefixOf(dir) == s.Prefix {
			continue
		}
		v, err := s.catalog.Outside(ctx, dir)
		if err != nil && !errors.Is(err, objstore.ErrAuth) {
			return nil, fmt.Errorf("volume %s: %w", dir, err)
		}
		if v != nil && !s.isBucketCopy(v) {
			volumes = append(volumes, v)
		}
	}
	return volumes, nil
}

// isBucketCopy reports whether a volume under another prefix is only a copy of the objects of one
// under ours: no mount has claimed it there. Its manifests name our keys, but stand for its own.
func (s *survey) isBucketCopy(v *catalog.Volume) bool {
	ours := s.catalog.Volume(path.Base(v.Name))
	return ours != nil && v.Owner.Volume == ours.Owner.Volume && v.Owner.Instance == ours.Owner.Instance && v.Owner.Epoch <= ours.Owner.Epoch
}

// maxPrefixRequests bounds [subDirectories], because a bucket may also contain unrelated data.
const maxPrefixRequests = 100

// subDirectories returns the names that are one level below a prefix.
func subDirectories(ctx context.Context, s objstore.Store, prefix string) ([]string, error) {
	errEnough := errors.New("enough requests")
	requests := 0
	list := listing.Below(s, prefix)
	list.BeforeRequest = func() error {
		requests++
		if requests > maxPrefixRequests {
			return errEnough
		}
		return nil
	}
	names, err := list.Directories(ctx)
	if errors.Is(err, errEnough) {
		return names, nil
	}
	return names, err
}
