package seed

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
)

// seeding is one run of [Seeder.Seed]. It builds the complete directory in staging, and hands it
// to the Tracker.
type seeding struct {
	Request
	*Seeder

	manifest storefmt.Manifest // Request.Manifest with this volume's incarnations and references
	dir      disk.Dir          // the partition's directory, once it is built
	// incarnations are the registered incarnations, by the Shared and Shift of their entries.
	incarnations map[storefmt.Registration]marker.Incarnation
}

// run takes the partition through all steps.
func (s *seeding) run(ctx context.Context) error {
	if s.Attached().Exists(s.Name) {
		return fmt.Errorf("%s: %w", s.Name, ErrExists)
	}
	s.manifest = *s.Manifest
	s.incarnations = map[storefmt.Registration]marker.Incarnation{}
	s.manifest.Path = s.Name
	s.manifest.Records = slices.Clone(s.Manifest.Records)
	err := s.build(ctx)
	if err != nil && s.Origins != nil {
		for _, inc := range s.incarnations { // an unused entry would keep the volume in another group
			s.opt.Deletions.AddVacant(inc)
		}
	}
	return err
}

func (s *seeding) build(ctx context.Context) error {
	referenced, copied, err := s.assignIncarnations(ctx)
	if err != nil {
		return err
	}
	markers := make([]marker.Marker, len(referenced))
	for n, i := range referenced {
		markers[n] = s.manifest.Records[i]
	}
	refs, err := s.Reference(ctx, markers)
	if err != nil {
		return err
	}
	for n, i := range referenced {
		s.manifest.Records[i] = refs.Records[n]
	}
	if err = s.copyAll(ctx, copied, refs); err == nil {
		err = s.install(ctx)
	}
	if err != nil {
		return errors.Join(err, refs.Abort())
	}
	return refs.Commit()
}

// assignIncarnations gives the directory and each record an incarnation of this volume. It returns
// the indexes of the records whose objects are referenced, and of those whose objects are copied.
func (s *seeding) assignIncarnations(ctx context.Context) (referenced, copied []int, err error) {
	own, err := s.incarnation(ctx, storefmt.Registration{Shared: s.Shared})
	if err != nil {
		return nil, nil, err
	}
	s.manifest.Incarnation = own.String()
	copies := ""
	if group := s.opt.Member.GroupName(); group != "" {
		copies = storefmt.SharedKey(s.opt.Member.Sharing.Prefix, group, s.Name)
	}
	for i := range s.manifest.Records {
		origin := storefmt.Registration{Shared: s.Shared}
		if s.Origins != nil {
			origin = storefmt.Registration{Shared: s.Origins[i].Shared, Shift: s.Origins[i].Shift}
		}
		if origin.Shared == "" && s.Copy != nil {
			origin.Shared = copies
			copied = append(copied, i)
		} else {
			referenced = append(referenced, i)
		}
		s.manifest.Records[i].Incarnation, err = s.incarnation(ctx, origin)
		if err != nil {
			return nil, nil, err
		}
	}
	return referenced, copied, nil
}

// incarnation returns the incarnation for an origin, and registers it if it is new.
func (s *seeding) incarnation(ctx context.Context, origin storefmt.Registration) (marker.Incarnation, error) {
	inc, ok := s.incarnations[origin]
	if ok {
		return inc, nil
	}
	reg := origin
	inc = marker.NewIncarnation()
	reg.Prefix = storefmt.PartitionKey(s.opt.Prefix, s.opt.Owner.Name(), s.Name, inc)
	reg.Path = s.Name
	reg.Layout = layout.Kafka
	if err := s.opt.Disk.Format.Require(backing.RegistrationFormat(reg)); err != nil {
		return inc, err
	}
	// Nothing can be removing a new entry, so partitions need not wait for the registry's lock.
	if err := s.opt.Registry.Put("hold:registry", inc, reg); err != nil {
		return inc, err
	}
	s.incarnations[origin] = inc
	return inc, s.opt.Member.Join(ctx, reg)
}

// install builds the directory, adds it to the segment table, and moves it into the root.
func (s *seeding) install(ctx context.Context) error {
	staging, err := s.opt.Tracker.openStaging()
	if err != nil {
		return err
	}
	defer unix.Close(staging)
	attr, err := s.opt.Disk.RootAttr()
	if err != nil {
		return err
	}
	o := Options{
		Parent: staging, UID: int(attr.UID), GID: int(attr.GID), RootMode: attr.Mode,
		Sidecars: s.Sidecars, OnSegment: s.OnSegment, Attach: s.Attach, Sync: s.syncs.begin(),
	}
	if s.Local != nil {
		o.Finish = func(dir int) error { return s.Local(o, dir) }
	}
	if err := s.opt.Disk.Point("plant:make", func() error { return Partition(ctx, &s.manifest, o) }); err != nil {
		return err
	}
	s.dir, err = disk.OpenSubdir(staging, s.Name)
	if err != nil {
		return err
	}
	defer unix.Close(s.dir.FD)
	err = s.saveOpenTransactions(ctx)
	if err == nil {
		err = s.saveLogStart(ctx)
	}
	if err == nil {
		err = s.opt.Table.AddDirectory(ctx, s.dir, s.Name)
	}
	if err == nil {
		err = s.opt.Tracker.publish(staging, s.dir.Handle, s.Name)
	}
	if errors.Is(err, unix.EEXIST) {
		err = fmt.Errorf("%s: %w", s.Name, ErrExists)
	}
	if err != nil {
		return errors.Join(err, s.opt.Tracker.forget(s.dir.Handle), s.opt.Tracker.Remove(staging, s.Name))
	}
	if err := errors.Join(durable.SyncDir(s.opt.Disk.Root), durable.SyncDir(staging)); err != nil {
		s.opt.Log.Warn("a seeded partition may not be durable yet", "partition", s.Name, "err", err)
	}
	s.opt.Tracker.namesChanged()
	return nil
}
