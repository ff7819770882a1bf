package segments

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/internal/volume/seed"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
)

// A Planting describes a partition of other volumes that is to be seeded into this volume.
type Planting struct {
	Name     string             // name of the partition's directory
	Shared   string             // key prefix of its objects, which are all shared
	Manifest *storefmt.Manifest // the manifest that another volume wrote
	// Beside returns the sidecar files of the segment with this index in Manifest.Records, by suffix.
	Beside func(ctx context.Context, record int) (map[string][]byte, error)
	// Planted is called for each finished segment, possibly in parallel. It may be nil.
	Planted func()

	// Origins, if it is not nil, has the registry entry of each record. Only Shared and Shift are
	// used. Planting.Shared then applies only to the partition's own uploads, and may be empty.
	Origins []storefmt.Registration
	// Copy is called for each record whose origin has no Shared. It puts the segment's objects under
	// the keys of to, and verifies them. It is not called if another replica has made the copy.
	Copy func(ctx context.Context, record int, to remote.Segment) error
	// Local writes local segments into the directory before it is synced. It may be nil.
	Local func(o seed.Options, dir int) error
	// Attach is set for the directory of an attach plan, whose Manifest has no topic id. Such a
	// partition is not tiered until the broker has written one.
	Attach backing.Attachment
}

var errNoBroker = errors.New("no broker is running on this mount: start the broker first, because at startup it would treat seeded partitions as strays")

// CanPlant returns nil if partitions can be seeded into the volume now, and otherwise an error that
// says why not.
func (v *Volume) CanPlant(ctx context.Context) error {
	switch err := checkSeedable(ctx, v); {
	case err != nil:
		return err
	case v.ShareGroup() == "":
		return errors.New("this volume does not share objects; set store.share and mount again, both here and on the brokers that have the partitions")
	case !v.brokerRuns():
		return errNoBroker
	}
	return nil
}

// checkSeedable fails unless this mount owns the volume, and the volume is Kafka's.
func checkSeedable(ctx context.Context, v *Volume) error {
	if err := v.Complete(ctx); err != nil {
		return err
	}
	if err := v.CheckOwner(ctx); err != nil {
		return err
	}
	if v.Broker() == nil { // the volume has no partition yet
		if err := v.decideLayout(); err != nil {
			return err
		}
	}
	if broker := v.Broker(); broker == nil || broker.Kind() != layout.Kafka {
		return errors.New("replicas can be seeded only for Kafka")
	}
	return nil
}

// brokerRuns reports whether a broker has its lock file open for writing.
func (v *Volume) brokerRuns() bool {
	h, err := handle.At(v.root, brokerLock)
	if err != nil {
		return false
	}
	f := v.knownFile(h)
	return f != nil && f.Writable()
}

// seeding is one run of [Volume.Plant]. It builds the complete directory in staging, and hands it
// to the seeder.
type seeding struct {
	Planting
	v *Volume

	manifest storefmt.Manifest // Planting.Manifest with this volume's incarnations and references
	dir      Dir               // the partition's directory, once it is built
	// incarnations are the registered incarnations, by the Shared and Shift of their entries.
	incarnations map[storefmt.Registration]marker.Incarnation
}

// run takes the partition through all steps.
func (s *seeding) run(ctx context.Context) error {
	if s.v.Attached().Exists(s.Name) {
		return fmt.Errorf("%s: %w", s.Name, seed.ErrExists)
	}
	s.manifest = *s.Manifest
	s.incarnations = map[storefmt.Registration]marker.Incarnation{}
	s.manifest.Path = s.Name
	s.manifest.Records = slices.Clone(s.Manifest.Records)
	err := s.build(ctx)
	if err != nil && s.Origins != nil {
		for _, inc := range s.incarnations { // an unused entry would keep the volume in another group
			s.v.deletions.AddVacant(inc)
		}
	}
	return err
}

func (s *seeding) build(ctx context.Context) error {
	referenced, copied, err := s.assignIncarnations(ctx)
	if err != nil {
		return err
	}
	records := make([]marker.Record, len(referenced))
	for n, i := range referenced {
		records[n] = s.manifest.Records[i]
	}
	held, err := s.v.Hold(ctx, records)
	if err != nil {
		return err
	}
	for n, i := range referenced {
		s.manifest.Records[i] = held.Records[n]
	}
	if err = s.copyAll(ctx, copied, held); err == nil {
		err = s.install(ctx)
	}
	if err != nil {
		return errors.Join(err, held.Abort())
	}
	return held.Named()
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
	if group := s.v.ShareGroup(); group != "" {
		copies = storefmt.SharedKey(s.v.opt.Share.Prefix, group, s.Name)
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
	v := s.v
	reg := origin
	inc = marker.NewIncarnation()
	reg.Prefix = storefmt.PartitionKey(v.opt.Prefix, v.owner.Name(), s.Name, inc)
	reg.Path = s.Name
	reg.Layout = layout.Kafka
	if err := v.format.require(backing.RegistrationFormat(reg)); err != nil {
		return inc, err
	}
	// Nothing can be removing a new entry, so partitions need not wait for the registry's lock.
	if err := v.registry.Put("hold:registry", inc, reg); err != nil {
		return inc, err
	}
	s.incarnations[origin] = inc
	return inc, v.membership.join(ctx, reg)
}

// install builds the directory, adds it to the catalog, and moves it into the root.
func (s *seeding) install(ctx context.Context) error {
	v := s.v
	staging, err := v.seeder.openStaging()
	if err != nil {
		return err
	}
	defer unix.Close(staging)
	attr, err := v.RootAttr()
	if err != nil {
		return err
	}
	o := seed.Options{
		Parent: staging, UID: int(attr.UID), GID: int(attr.GID), RootMode: attr.Mode,
		Sidecars: s.Beside, OnSegment: s.Planted, Attach: s.Attach, Sync: v.seeder.syncs.begin(),
	}
	if s.Local != nil {
		o.Finish = func(dir int) error { return s.Local(o, dir) }
	}
	if err := v.point("plant:make", func() error { return seed.Partition(ctx, &s.manifest, o) }); err != nil {
		return err
	}
	s.dir, err = openSubdir(staging, s.Name)
	if err != nil {
		return err
	}
	defer unix.Close(s.dir.FD)
	err = s.saveOpenTransactions(ctx)
	if err == nil {
		err = s.saveLogStart(ctx)
	}
	if err == nil {
		err = s.scan(ctx)
	}
	if err == nil {
		err = v.seeder.publish(staging, s.dir.Handle, s.Name)
	}
	if errors.Is(err, unix.EEXIST) {
		err = fmt.Errorf("%s: %w", s.Name, seed.ErrExists)
	}
	if err != nil {
		return errors.Join(err, v.seeder.forget(s.dir.Handle), v.seeder.remove(staging, s.Name))
	}
	if err := errors.Join(durable.SyncDir(v.root), durable.SyncDir(staging)); err != nil {
		v.log.Warn("a seeded partition may not be durable yet", "partition", s.Name, "err", err)
	}
	v.seeder.namesChanged()
	return nil
}

// scan reads the directory into the catalog, under the path that it will have in the root.
func (s *seeding) scan(ctx context.Context) error {
	sc := &scanner{v: s.v, dirs: map[handle.Handle]*dirScan{}, inUse: map[marker.Incarnation]bool{}, holeUploads: map[uploadKey]bool{}, leftoverMarkers: map[string]marker.Record{}}
	sc.ctx, sc.stop = context.WithCancel(ctx)
	defer sc.stop()
	sc.changed = sync.NewCond(&sc.mu)
	s.v.ensurePartition(s.dir, s.Name)
	r := &dirScan{scanner: sc, dir: s.dir.Handle, ready: make(chan struct{}), referenced: map[uploadKey]bool{}}
	return r.scanEntries(s.dir, s.Name)
}
