package seed

import (
	"cmp"
	"context"
	"errors"
	"maps"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/marker"
)

// restore writes the directory of a [Restoration]. It joins no group. The first mount does that,
// because only it knows the volume's own group.
func (s *seeding) restore(ctx context.Context) error {
	if err := s.keepIncarnations(); err != nil {
		return err
	}
	released, err := s.registerReleased()
	if err != nil {
		return err
	}
	if err := s.assignSharedIncarnations(); err != nil {
		return err
	}

	// Nothing is copied, because Write downloads the segments that the volume cannot reference.
	refs, err := s.acquireObjects(ctx, nil, maxAdoptions)
	if err != nil {
		return err
	}

	if err := s.Restore.Write(&s.manifest); err != nil {
		return errors.Join(err, refs.Abort())
	}

	// Release the old references last, because a partition that is left out must keep them. A crash
	// before this point leaves them in the store until the volume is removed.
	releaseErr := s.Release(released)
	commitErr := refs.Commit()
	return cmp.Or(releaseErr, commitErr)
}

// keepIncarnations registers the incarnations of the private objects, and that of the directory.
func (s *seeding) keepIncarnations() error {
	entries := maps.Clone(s.Restore.Private)

	// The directory keeps its incarnation only if new uploads can use that registry entry.
	own := s.Restore.Incarnation
	if own.IsZero() || entries[own].Apart || entries[own].Shift != 0 {
		own = marker.NewIncarnation()
	}
	s.incarnations[bucket.Registration{Shared: s.Shared}] = own
	s.manifest.Incarnation = own.String()

	reg := cmp.Or(entries[own], s.registration(own, bucket.Registration{}))
	reg.Shared = s.Shared
	entries[own] = reg

	for inc, reg := range entries {
		if err := s.Register(inc, reg); err != nil {
			return err
		}
	}
	return nil
}

// registerReleased returns the markers of Restoration.Released, with incarnations of this volume.
func (s *seeding) registerReleased() (released []marker.Marker, err error) {
	for _, ref := range s.Restore.Released {
		ref.Marker.Incarnation, err = s.incarnation(bucket.Registration{Shared: ref.Shared, Shift: ref.Shift})
		if err != nil {
			return nil, err
		}
		released = append(released, ref.Marker)
	}
	return released, nil
}

// assignSharedIncarnations gives each shared record an incarnation of this volume. A private record
// keeps its incarnation, whose registry entry locates the object.
func (s *seeding) assignSharedIncarnations() (err error) {
	for i, rec := range s.manifest.Records {
		if !rec.Shared() {
			continue
		}

		s.manifest.Records[i].Incarnation, err = s.incarnation(s.origin(i))
		if err != nil {
			return err
		}
	}
	return nil
}
