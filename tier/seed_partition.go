package tier

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/seed"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
)

// A Planting describes a partition of other volumes that is to be seeded into this volume.
type Planting struct {
	Name     string           // name of the partition's directory
	Shared   string           // key prefix of its objects, which are all shared
	Manifest *source.Manifest // the manifest that another volume wrote
	// Beside returns the sidecar files of the segment with this index in Manifest.Records, by suffix.
	Beside func(ctx context.Context, record int) (map[string][]byte, error)
	// Planted is called for each finished segment, possibly in parallel. It may be nil.
	Planted func()
}

// CanPlant returns nil if partitions can be seeded into the volume now, and otherwise an error that
// says why not.
func (v *Volume) CanPlant(ctx context.Context) error {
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
	switch broker := v.Broker(); {
	case broker == nil || broker.Kind() != layout.Kafka:
		return errors.New("replicas can be seeded only for Kafka")
	case v.ShareGroup() == "":
		return errors.New("this volume does not share objects; set store.share and mount again, both here and on the brokers that have the partitions")
	case !v.brokerRuns():
		return errors.New("no broker is running on this mount: start the broker first, because at startup it would treat seeded partitions as strays")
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

	manifest source.Manifest // Planting.Manifest with this volume's incarnation and references
	dir      Dir             // the partition's directory, once it is built
}

// run takes the partition through all steps.
func (s *seeding) run(ctx context.Context) error {
	v := s.v
	var st unix.Stat_t
	if err := sys.Stat(v.root, s.Name, &st); err == nil {
		return fmt.Errorf("%s: %w", s.Name, seed.ErrExists)
	}
	inc := marker.NewIncarnation()
	err := v.Register(inc, source.Registration{
		Prefix: source.PartitionKey(v.opt.Prefix, v.owner.Name(), s.Name, inc), Path: s.Name, Layout: layout.Kafka, Shared: s.Shared,
	})
	if err != nil {
		return err
	}
	records := slices.Clone(s.Manifest.Records)
	for i := range records {
		records[i].Incarnation = inc
	}
	held, err := v.Hold(ctx, records)
	if err != nil {
		return err
	}
	s.manifest = *s.Manifest
	s.manifest.Path, s.manifest.Incarnation, s.manifest.Records = s.Name, inc.String(), held.Records
	if err := s.install(ctx); err != nil {
		return errors.Join(err, held.Abort())
	}
	return held.Named()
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
	err = v.point("plant:make", func() error {
		return seed.Partition(ctx, &s.manifest, seed.Options{Parent: staging, UID: int(attr.UID), GID: int(attr.GID), Sidecars: s.Beside, OnSegment: s.Planted})
	})
	if err != nil {
		return err
	}
	if s.dir, err = openSubdir(staging, s.Name); err != nil {
		return err
	}
	defer unix.Close(s.dir.FD)
	err = s.saveOpenTransactions(ctx)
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
