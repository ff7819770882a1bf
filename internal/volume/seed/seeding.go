package seed

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
)

// seeding is one run of [Seeder.Seed]. It assigns incarnations, takes references, and writes the
// directory.
type seeding struct {
	Request
	*Seeder

	manifest storefmt.Manifest // Request.Manifest with this volume's incarnations and references
	staged   string            // the directory's name in StagingDir
	dir      disk.Dir          // the staged directory, while its start files are written
	// incarnations are the registered incarnations, by the Shared and Shift of their entries.
	incarnations map[storefmt.Registration]marker.Incarnation
	released     []marker.Marker // Restoration.Released, with their incarnations
}

// run takes the partition through all steps.
func (s *seeding) run(ctx context.Context) error {
	if s.Restore == nil && s.Prepared == nil && s.Attached().Exists(s.Name) {
		return fmt.Errorf("%s: %w", s.Name, ErrExists)
	}
	s.manifest = *s.Manifest
	s.incarnations = map[storefmt.Registration]marker.Incarnation{}
	s.manifest.Path = s.Name
	s.manifest.Records = slices.Clone(s.Manifest.Records)
	err := s.build(ctx)
	if err != nil && s.Origins != nil && s.Restore == nil {
		s.vacate()
	}
	return err
}

// vacate lets the registry forget the incarnations of a directory that was not published. An unused
// entry would keep the volume in another group.
func (s *seeding) vacate() {
	for _, inc := range s.incarnations {
		s.opt.Deletions.AddVacant(inc)
	}
}

func (s *seeding) build(ctx context.Context) error {
	copied, err := s.assignIncarnations(ctx)
	if err != nil {
		return err
	}
	parallel := maxAdoptions
	if s.Prepared != nil {
		parallel *= preparedSpeedup
	}
	refs, err := s.reference(ctx, s.manifest.Records, parallel)
	if err != nil {
		return err
	}
	copy(s.manifest.Records, refs.Records)
	if err = s.copyAll(ctx, copied, refs); err == nil {
		err = s.install(ctx)
	}
	if err != nil {
		return errors.Join(err, refs.Abort())
	}
	if s.Prepared != nil {
		s.Prepared.seeding = s
		s.Prepared.refs = refs
		return nil
	}
	// Release the old references last, because a partition that is left out must keep them. A crash
	// before this point leaves them in the store until the volume is removed.
	return cmp.Or(s.Release(s.released), refs.Commit())
}

// assignIncarnations gives the directory and each record an incarnation of this volume. It returns
// the indexes of the records whose objects are copied, and marks those as private until then.
func (s *seeding) assignIncarnations(ctx context.Context) (copied []int, err error) {
	if s.Restore != nil {
		if err := s.restoreIncarnations(ctx); err != nil {
			return nil, err
		}
	}
	own, err := s.incarnation(ctx, storefmt.Registration{Shared: s.Shared})
	if err != nil {
		return nil, err
	}
	s.manifest.Incarnation = own.String()
	copies := ""
	if group := s.opt.Member.GroupName(); group != "" {
		copies = storefmt.SharedKey(s.opt.Member.Sharing.Prefix, group, s.Name)
	}
	for i, rec := range s.manifest.Records {
		origin := storefmt.Registration{Shared: s.Shared}
		if s.Origins != nil {
			origin = storefmt.Registration{Shared: s.Origins[i].Shared, Shift: s.Origins[i].Shift}
		}
		if origin.Shared == "" && s.Copy != nil {
			origin.Shared = copies
			copied = append(copied, i)
			s.manifest.Records[i].Flags &^= marker.FlagShared
		}
		if s.Restore != nil && !rec.Shared() {
			continue
		}
		s.manifest.Records[i].Incarnation, err = s.incarnation(ctx, origin)
		if err != nil {
			return nil, err
		}
	}
	return copied, nil
}

// restoreIncarnations registers the incarnations that a restored directory keeps, and those of the
// references that it releases.
func (s *seeding) restoreIncarnations(ctx context.Context) (err error) {
	entries := maps.Clone(s.Restore.Private)
	own := s.Restore.Incarnation
	if own.IsZero() || entries[own].Apart || entries[own].Shift != 0 {
		own = marker.NewIncarnation()
	}
	reg := cmp.Or(entries[own], s.registration(own, storefmt.Registration{}))
	reg.Shared = s.Shared
	entries[own] = reg
	s.incarnations[storefmt.Registration{Shared: s.Shared}] = own
	for inc, reg := range entries {
		if err := s.Register(inc, reg); err != nil {
			return err
		}
	}
	for _, ref := range s.Restore.Released {
		ref.Marker.Incarnation, err = s.incarnation(ctx, storefmt.Registration{Shared: ref.Shared, Shift: ref.Shift})
		if err != nil {
			return err
		}
		s.released = append(s.released, ref.Marker)
	}
	return nil
}

// registration returns the registry entry of an incarnation of the directory.
func (s *seeding) registration(inc marker.Incarnation, origin storefmt.Registration) storefmt.Registration {
	return storefmt.Registration{
		Prefix: storefmt.PartitionKey(s.opt.Prefix, s.opt.Owner.Name(), s.Name, inc), Path: s.Name,
		Layout: cmp.Or(s.manifest.Layout, layout.Kafka), Shared: origin.Shared, Shift: origin.Shift,
	}
}

// incarnation returns the incarnation for an origin, and registers it if it is new.
func (s *seeding) incarnation(ctx context.Context, origin storefmt.Registration) (marker.Incarnation, error) {
	inc, ok := s.incarnations[origin]
	if ok {
		return inc, nil
	}
	inc = marker.NewIncarnation()
	reg := s.registration(inc, origin)
	if err := s.opt.Disk.Format.Require(backing.RegistrationFormat(reg)); err != nil {
		return inc, err
	}
	// Nothing can be removing a new entry, so partitions need not wait for the registry's lock.
	if err := s.opt.Registry.Put("hold:registry", inc, reg); err != nil {
		return inc, err
	}
	s.incarnations[origin] = inc
	if s.Restore != nil { // the first mount joins the groups, because only it knows the volume's own
		return inc, nil
	}
	return inc, s.opt.Member.Join(ctx, reg)
}

// install builds the directory and, unless it is only prepared, publishes it.
func (s *seeding) install(ctx context.Context) error {
	if s.Restore != nil {
		return s.Restore.Write(&s.manifest)
	}
	staging, err := s.opt.Tracker.openStaging()
	if err != nil {
		return err
	}
	defer unix.Close(staging)
	if err := s.stage(ctx, staging); err != nil || s.Prepared != nil {
		return err
	}
	if err := s.publish(ctx, staging, handle.Handle{}); err != nil {
		return err
	}
	s.opt.Tracker.namesChanged()
	return nil
}

// stage builds the complete directory in staging. After an error, nothing of it remains.
func (s *seeding) stage(ctx context.Context, staging int) error {
	attr, err := s.opt.Disk.RootAttr()
	if err != nil {
		return err
	}
	o := Options{
		Parent: staging, UID: int(attr.UID), GID: int(attr.GID), RootMode: attr.Mode,
		Sidecars: s.Sidecars, Reserve: s.Reserve, OnSegment: s.OnSegment, Attach: s.Attach, Sync: s.syncs.begin(),
	}
	s.staged = s.Name
	if s.Prepared != nil {
		s.staged = "prepared." + rand.Text() // an earlier one of the partition may still exist
		o.UID = s.Prepared.UID
		o.GID = s.Prepared.GID
		o.speedup = preparedSpeedup
	}
	if s.Local != nil {
		o.Finish = func(dir int) error { return s.Local(o, dir) }
	}
	m := s.manifest
	m.Path = s.staged
	if err := s.opt.Disk.Point("plant:make", func() error { return Partition(ctx, &m, o) }); err != nil {
		return err
	}
	if err := s.saveStartFiles(ctx, staging); err != nil {
		return errors.Join(err, remove(staging, s.staged))
	}
	return nil
}

// saveStartFiles saves the records that Kafka reads when it opens the staged directory.
func (s *seeding) saveStartFiles(ctx context.Context, staging int) (err error) {
	s.dir, err = disk.OpenSubdir(staging, s.staged)
	if err != nil {
		return err
	}
	defer unix.Close(s.dir.FD)
	if err := s.saveOpenTransactions(ctx); err != nil {
		return err
	}
	return s.saveLogStart(ctx)
}

// publish adds the staged directory to the segment table, and moves it into the root. replaced is
// the empty directory that has its name there, or zero. After an error, the staged one is gone.
func (s *seeding) publish(ctx context.Context, staging int, replaced handle.Handle) error {
	dir, err := disk.OpenSubdir(staging, s.staged)
	if err != nil {
		return errors.Join(err, remove(staging, s.staged))
	}
	defer unix.Close(dir.FD)
	err = s.opt.Table.AddDirectory(ctx, dir, s.Name)
	if err == nil {
		err = s.opt.Tracker.publish(staging, Entry{s.staged, dir.Handle}, Entry{s.Name, replaced})
	}
	if errors.Is(err, unix.EEXIST) || errors.Is(err, unix.ENOTEMPTY) {
		err = fmt.Errorf("%s: %w", s.Name, ErrExists)
	}
	if err != nil {
		return errors.Join(err, s.opt.Tracker.forget(dir.Handle), s.opt.Tracker.Remove(staging, s.staged))
	}
	if err := errors.Join(durable.SyncDir(s.opt.Disk.Root), durable.SyncDir(staging)); err != nil {
		s.opt.Log.Warn("a seeded partition may not be durable yet", "partition", s.Name, "err", err)
	}
	if s.Attach.Plan == "" {
		for _, rec := range s.manifest.Records {
			s.seeded.Add(rec.Size)
		}
	}
	return nil
}
