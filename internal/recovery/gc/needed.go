package gc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
)

// findNeeded reads the manifests of all other volumes, and records the uploads that they need.
func (s *survey) findNeeded(ctx context.Context) error {
	outside, err := s.outsideVolumes(ctx)
	if err != nil {
		return err
	}
	removed := s.removed()
	for _, v := range slices.Concat(s.catalog.Volumes(), outside) {
		if slices.Contains(removed, v) && s.earlier == nil {
			continue
		}
		dir := v.Name
		if !slices.Contains(outside, v) {
			dir = bucket.JoinKey(s.Prefix, v.Name)
		}
		s.remaining[dir] = v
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
	current := s.earlier != nil && v == s.volumes[0].Volume // it has taken the earlier volumes' name
	names := 0
	namesOurs := false
	damaged, err := s.catalog.EachNamed(ctx, v, func(n catalog.Named) {
		if (current && s.earlier.directories[n.Manifest]) || (!current && !n.Current) {
			return
		}
		names++
		for _, stem := range []string{n.Stem, n.Literal} {
			u := s.uploads[stem]
			if u != nil {
				u.noteNamed(n)
			}
			namesOurs = namesOurs || s.private[stem] || (u != nil && !u.outside)
			if s.private[stem] || (u != nil && s.endangers(u, n)) {
				s.needed[stem] = v
			}
		}
	})
	if err != nil {
		return fmt.Errorf("volume %s: %w", v.Name, err)
	}
	for inc, f := range damaged {
		if current && !s.earlier.directories[inc] {
			s.refuse(fmt.Errorf("%w: %s; run the command again when the mount has rewritten that manifest", ErrUndecided, f))
		}
	}
	for _, removed := range s.volumes {
		id := removed.Owner.Volume
		sameDisk := outside && v.Owner.Volume == id
		isSuccessor := v.Running && v.Owner.Epoch > removed.Owner.Epoch
		mayNameOursLater := names == 0 && isSuccessor && len(removed.origins) == 0
		switch {
		case id == "" || s.earlier != nil:
		case sameDisk && (namesOurs || mayNameOursLater):
			s.refuseFor(removed, fmt.Errorf("%w: its disk, or a copy of the disk, was mounted with the prefix %q and may still use the "+
				"objects under this prefix; if that volume is gone too, remove it under that prefix first", ErrInUse, prefixOf(v.Name)))
		case v.Owner.CloneOf == id && (len(damaged) > 0 || (v.Files == nil && names == 0)):
			for stem := range s.private { // the clone may read any of them
				s.needed[stem] = v
			}
		}
	}
	return nil
}

// endangers reports whether the removal would take an upload from a volume whose manifest names it:
// the volume relies on a reference that is removed, or its own is missing and no other one remains.
func (s *survey) endangers(u *upload, n catalog.Named) bool {
	_, others := u.count()
	return others == 0 ||
		slices.ContainsFunc(u.refs, func(r *reference) bool { return r.of != nil && r.id == n.Marker.RefID })
}

// outsideVolumes returns the volumes under other prefixes of the bucket that may need objects under
// this one. References and member objects name some. A fork, or a disk whose prefix was changed,
// keeps its name, so that name is also tried under the neighboring prefixes, even if the bucket's root
// may not be listed.
func (s *survey) outsideVolumes(ctx context.Context) ([]*catalog.Volume, error) {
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
	prefixes := []string{parent}
	for _, below := range slices.Compact([]string{parent, s.Prefix}) {
		names, err := subDirectories(ctx, s.Store, below)
		if err != nil && !errors.Is(err, objstore.ErrAuth) { // the credentials may be for our prefix only
			return nil, err
		}
		for _, name := range names {
			prefixes = append(prefixes, bucket.JoinKey(below, name))
		}
	}
	for _, prefix := range prefixes {
		for _, v := range s.volumes {
			dirs[bucket.JoinKey(prefix, v.Name)] = true
		}
	}

	if len(s.private) > 0 {
		distant, err := s.findNamesakes(ctx)
		if err != nil {
			return nil, fmt.Errorf("search the bucket for forks: %w", err)
		}
		for _, dir := range distant {
			dirs[dir] = true
		}
	}

	maps.DeleteFunc(dirs, func(dir string, _ bool) bool { return dir == "" || prefixOf(dir) == s.Prefix })
	return s.readOutside(ctx, slices.Sorted(maps.Keys(dirs)))
}

// readOutside returns the volumes that have one of the key prefixes.
func (s *survey) readOutside(ctx context.Context, dirs []string) ([]*catalog.Volume, error) {
	volumes := make([]*catalog.Volume, len(dirs))
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(readers)
	for i, dir := range dirs {
		reads.Go(func() (err error) {
			volumes[i], err = s.catalog.Outside(ctx, dir)
			if err != nil && !errors.Is(err, objstore.ErrAuth) {
				return fmt.Errorf("volume %s: %w", dir, err)
			}
			return nil
		})
	}
	err := reads.Wait()
	return slices.DeleteFunc(volumes, func(v *catalog.Volume) bool { return v == nil || s.isBucketCopy(v) }), err
}

// isBucketCopy reports whether a volume under another prefix is only a copy of the objects of one
// under ours: no mount has claimed it there. Its manifests name our keys, but stand for its own.
func (s *survey) isBucketCopy(v *catalog.Volume) bool {
	ours := s.catalog.Volume(path.Base(v.Name))
	return ours != nil && v.Owner.Volume == ours.Owner.Volume &&
		v.Owner.Instance == ours.Owner.Instance && v.Owner.Epoch <= ours.Owner.Epoch
}

// maxPrefixRequests bounds [subDirectories], because a bucket may also contain unrelated data.
const maxPrefixRequests = 100

// subDirectories returns the names that are one level below a prefix.
func subDirectories(ctx context.Context, s objstore.Store, prefix string) ([]string, error) {
	errEnough := errors.New("enough requests")
	requests := 0
	list := bucket.PagerBelow(s, prefix)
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
