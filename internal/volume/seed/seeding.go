package seed

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/brokeruser"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/marker"
)

// seeding is one run of [Seeder.Seed]. In each [Mode], it assigns incarnations, takes references on
// the objects, and writes the directory.
type seeding struct {
	Request
	*Seeder

	manifest bucket.Manifest // Request.Manifest with this volume's incarnations and references
	staged   string          // the directory's name in StagingDir
	dir      disk.Dir        // the staged directory, while its start files are written
	// incarnations are the registered incarnations, by the Shared and Shift of their entries.
	incarnations map[bucket.Registration]marker.Incarnation
}

func newSeeding(s *Seeder, r Request) *seeding {
	manifest := *r.Manifest
	manifest.Path = r.Name
	manifest.Records = slices.Clone(manifest.Records)

	if r.Origins == nil {
		r.Origins = slices.Repeat([]bucket.Registration{{Shared: r.Shared}}, len(manifest.Records))
	}

	return &seeding{Seeder: s, Request: r, manifest: manifest, incarnations: map[bucket.Registration]marker.Incarnation{}}
}

// add builds the directory, and moves it into the root.
func (s *seeding) add(ctx context.Context) (err error) {
	defer func() {
		if err != nil {
			s.vacate()
		}
	}()

	if s.Attached().Exists(s.Name) {
		return fmt.Errorf("%s: %w", s.Name, ErrExists)
	}

	copied, err := s.assignIncarnations(ctx)
	if err != nil {
		return err
	}

	refs, err := s.acquireObjects(ctx, copied, maxAdoptions)
	if err != nil {
		return err
	}

	if err := s.stageAndPublish(ctx); err != nil {
		return errors.Join(err, refs.Abort())
	}
	return refs.Commit()
}

// prepare builds a hidden directory for Request.Prepared. Its name may already exist in the root,
// because the broker may be waiting in the empty directory that this one will replace.
func (s *seeding) prepare(ctx context.Context) (err error) {
	defer func() {
		if err != nil {
			s.vacate()
		}
	}()

	copied, err := s.assignIncarnations(ctx)
	if err != nil {
		return err
	}

	refs, err := s.acquireObjects(ctx, copied, maxAdoptions*preparedSpeedup)
	if err != nil {
		return err
	}

	if err := s.stagePrepared(ctx); err != nil {
		return errors.Join(err, refs.Abort())
	}

	// Prepared.Close commits or aborts the references, once the directory is used or given up.
	s.Prepared.seeding = s
	s.Prepared.refs = refs
	return nil
}

// vacate lets the registry forget the incarnations of a directory that was not published. An unused
// entry would keep the volume in another group.
func (s *seeding) vacate() {
	for _, inc := range s.incarnations {
		s.opt.Deletions.AddVacant(inc)
	}
}

// assignIncarnations gives the directory and each record an incarnation of this volume. It returns
// the indexes of the records whose objects are copied, and marks those as private until then.
func (s *seeding) assignIncarnations(ctx context.Context) (copied []int, err error) {
	own, err := s.joinedIncarnation(ctx, bucket.Registration{Shared: s.Shared})
	if err != nil {
		return nil, err
	}
	s.manifest.Incarnation = own.String()

	// Copies go to the volume's own group, where the other replicas can share them.
	copies := ""
	if group := s.opt.Member.GroupName(); group != "" {
		copies = bucket.SharedKey(s.opt.Member.Sharing.Prefix, group, s.Name)
	}

	for i := range s.manifest.Records {
		rec := &s.manifest.Records[i]
		origin := s.origin(i)
		if origin.Shared == "" && s.Copy != nil {
			origin.Shared = copies
			copied = append(copied, i)
			rec.Flags &^= marker.FlagShared
		}

		rec.Incarnation, err = s.joinedIncarnation(ctx, origin)
		if err != nil {
			return nil, err
		}
	}
	return copied, nil
}

// origin returns the key of a record in s.incarnations.
func (s *seeding) origin(index int) bucket.Registration {
	o := s.Origins[index]
	return bucket.Registration{Shared: o.Shared, Shift: o.Shift, SourceEnd: o.SourceEnd}
}

// registration returns the registry entry of an incarnation of the directory.
func (s *seeding) registration(inc marker.Incarnation, origin bucket.Registration) bucket.Registration {
	return bucket.Registration{
		Prefix: bucket.PartitionKey(s.opt.Prefix, s.opt.Owner.Name(), s.Name, inc), Path: s.Name,
		Layout: cmp.Or(s.manifest.Layout, layout.Kafka), Shared: origin.Shared, Shift: origin.Shift, SourceEnd: origin.SourceEnd,
	}
}

// incarnation returns the incarnation for an origin, and registers it if it is new.
func (s *seeding) incarnation(origin bucket.Registration) (marker.Incarnation, error) {
	if inc, ok := s.incarnations[origin]; ok {
		return inc, nil
	}

	inc := marker.NewIncarnation()
	reg := s.registration(inc, origin)

	// Nothing can be removing a new entry, so partitions need not wait for the registry's lock.
	if err := s.opt.Registry.Put("hold:registry", inc, reg); err != nil {
		return inc, err
	}
	s.incarnations[origin] = inc
	return inc, nil
}

// joinedIncarnation is like incarnation, but the volume also joins the group of a new origin.
func (s *seeding) joinedIncarnation(ctx context.Context, origin bucket.Registration) (marker.Incarnation, error) {
	if inc, ok := s.incarnations[origin]; ok {
		return inc, nil
	}

	inc, err := s.incarnation(origin)
	if err != nil {
		return inc, err
	}
	return inc, s.opt.Member.Join(ctx, s.registration(inc, origin))
}

// acquireObjects takes references on the shared objects, copies the objects of the records with the
// indexes in copied, and updates the markers. The caller must commit or abort the result.
func (s *seeding) acquireObjects(ctx context.Context, copied []int, parallel int) (*References, error) {
	refs, err := s.reference(ctx, s.manifest.Records, parallel)
	if err != nil {
		return nil, err
	}
	copy(s.manifest.Records, refs.Records)

	if err := s.copyAll(ctx, copied, refs); err != nil {
		return nil, errors.Join(err, refs.Abort())
	}
	return refs, nil
}

// stageAndPublish builds the directory for the owner of the root, and moves it there.
func (s *seeding) stageAndPublish(ctx context.Context) error {
	staging, err := s.opt.Tracker.openStaging()
	if err != nil {
		return err
	}
	defer unix.Close(staging)

	o, err := s.stagingOptions(staging)
	if err != nil {
		return err
	}
	if err := s.stage(ctx, s.Name, o); err != nil {
		return err
	}

	if err := s.publish(ctx, staging, linux.Handle{}); err != nil {
		return err
	}
	s.opt.Tracker.namesChanged()
	return nil
}

// stagePrepared builds the directory for the owner that Request.Prepared names.
func (s *seeding) stagePrepared(ctx context.Context) error {
	staging, err := s.opt.Tracker.openStaging()
	if err != nil {
		return err
	}
	defer unix.Close(staging)

	o, err := s.stagingOptions(staging)
	if err != nil {
		return err
	}
	o.UID = s.Prepared.UID
	o.GID = s.Prepared.GID
	o.speedup = preparedSpeedup

	// The name is random, because an earlier directory of the partition may still exist.
	return s.stage(ctx, "prepared."+rand.Text(), o)
}

// stagingOptions returns the options for a directory in staging with the owner and modes of the broker's files.
func (s *seeding) stagingOptions(staging int) (Options, error) {
	attr, err := s.opt.Disk.RootAttr()
	if err != nil {
		return Options{}, err
	}

	// Root's checkpoint may be a leftover, and a broker that runs as root can use any owner's files.
	broker := brokeruser.FilesOf(s.opt.Disk.Root)
	if broker.UID != 0 {
		attr = backing.RootAttr{UID: broker.UID, GID: broker.GID} // the owner needs no inherited permission
	}

	return Options{
		Parent: staging, UID: int(attr.UID), GID: int(attr.GID), RootMode: attr.Mode, BrokerMode: broker.Mode,
		Sidecars: s.Sidecars, Reserve: s.Reserve, OnSegment: s.OnSegment, Attach: s.Attach, Sync: s.syncs.begin(),
	}, nil
}

// stage builds the complete directory under a name in o.Parent. After an error, nothing of it remains.
func (s *seeding) stage(ctx context.Context, name string, o Options) error {
	s.staged = name
	m := s.manifest
	m.Path = name
	if s.Local != nil {
		o.Finish = func(dir int) error { return s.Local(o, dir) }
	}

	if err := s.opt.Disk.Point("plant:make", func() error { return Partition(ctx, &m, o) }); err != nil {
		return err
	}

	if err := s.saveStartFiles(ctx, o.Parent); err != nil {
		return errors.Join(err, remove(o.Parent, name))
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
func (s *seeding) publish(ctx context.Context, staging int, replaced linux.Handle) error {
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

	if s.Mode != ModeAttach {
		for _, rec := range s.manifest.Records {
			s.seeded.Add(rec.Size)
		}
	}
	return nil
}
