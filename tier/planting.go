package tier

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/plant"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
)

// A Planting is a partition of other volumes that is to become one of this volume, too.
//
// Its directory is made in .tierfs/planting, whole, and then renamed into the root. A note in .tierfs/planted says that no broker uses it yet: the note goes when a broker
// opens one of its segments for writing, durably before that open is answered. A broker that starts takes a directory that it did not ask for aside, for ever, so what still
// has its note is taken back before.
type Planting struct {
	Name     string           // of its directory
	Shared   string           // begins the keys of its objects, which are all shared
	Manifest *source.Manifest // as of another volume
	// Beside returns the files beside the segment of a record, by their suffixes.
	Beside func(ctx context.Context, record int) (map[string][]byte, error)
	// Planted is told of each segment. It may be nil, and is called in parallel.
	Planted func()
}

const (
	plantingDir = "planting" // in .tierfs: directories that are being made, or were taken back
	plantedDir  = "planted"  // in .tierfs: a note for each directory that no broker has opened, under its name and with its file handle
	brokerLock  = ".lock"    // Kafka's file in the root, which it opens before it looks at any partition, keeps open, and deletes at a clean stop
)

// plantings are what was planted and no broker has opened yet.
type plantings struct {
	unopened atomic.Int64 // number of names
	anyFresh atomic.Bool  // something was planted since the broker has started, maybe by an earlier daemon
	notes    int          // descriptor of the directory with the notes; -1: there is none yet
	work     sync.WaitGroup

	mu    sync.Mutex               // guards what follows. It is taken before Volume.mu.
	lock  handle.Handle            // of the broker's lock file
	names map[handle.Handle]string // of the directories
	fresh map[handle.Handle]bool   // directories that were planted since the broker has started; of an earlier daemon only the unopened ones
}

// CanPlant returns why no partition can be planted into the volume now; nil: one can.
func (v *Volume) CanPlant(ctx context.Context) error {
	if err := v.Complete(ctx); err != nil {
		return err
	}
	if err := v.CheckOwner(ctx); err != nil {
		return err
	}
	if v.Broker() == nil { // it has no partition yet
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

func (v *Volume) brokerRuns() bool {
	h, err := handle.At(v.root, brokerLock)
	if err != nil {
		return false
	}
	f := v.known(h)
	return f != nil && f.Writable()
}

// Plant makes a partition from the objects of other volumes, so that a running broker takes it up when it is assigned to it. It fails with [plant.ErrExists] if there is a
// directory of the name. After an error nothing of the partition is there.
func (v *Volume) Plant(ctx context.Context, p Planting) error {
	var st unix.Stat_t
	if err := sys.Stat(v.root, p.Name, &st); err == nil {
		return fmt.Errorf("%s: %w", p.Name, plant.ErrExists)
	}
	inc := marker.NewIncarnation()
	err := v.Register(inc, source.Registration{
		Prefix: source.PartitionKey(v.opt.Prefix, v.owner.Name(), p.Name, inc), Path: p.Name, Layout: layout.Kafka, Shared: p.Shared,
	})
	if err != nil {
		return err
	}
	records := slices.Clone(p.Manifest.Records)
	for i := range records {
		records[i].Incarnation = inc
	}
	held, err := v.Hold(ctx, records)
	if err != nil {
		return err
	}
	m := *p.Manifest
	m.Path, m.Incarnation, m.Records = p.Name, inc.String(), held.Records
	if err := v.plant(ctx, &m, p); err != nil {
		return errors.Join(err, held.Abort())
	}
	return held.Named()
}

// plant makes the directory and puts it into its place.
func (v *Volume) plant(ctx context.Context, m *source.Manifest, p Planting) error {
	parent, err := durable.Mkdir(v.dirs.base, plantingDir, 0o700)
	if err != nil {
		return err
	}
	defer unix.Close(parent)
	attr, err := v.RootAttr()
	if err != nil {
		return err
	}
	err = v.point("plant:make", func() error {
		return plant.Partition(ctx, m, plant.Options{Parent: parent, UID: int(attr.UID), GID: int(attr.GID), Beside: p.Beside, Planted: p.Planted})
	})
	if err != nil {
		return err
	}
	d, err := openBelow(parent, p.Name)
	if err != nil {
		return err
	}
	defer unix.Close(d.FD)
	err = v.keepOpenTransactions(ctx, d.FD, m)
	if err == nil {
		err = v.enterPlanted(ctx, d, p.Name)
	}
	if err == nil {
		err = v.placePlanted(parent, d.Handle, p.Name)
	}
	if errors.Is(err, unix.EEXIST) {
		err = fmt.Errorf("%s: %w", p.Name, plant.ErrExists)
	}
	if err != nil {
		return errors.Join(err, v.takenUp(d.Handle), v.removePlanted(parent, p.Name))
	}
	if err := errors.Join(durable.SyncDir(v.root), durable.SyncDir(parent)); err != nil { // after a power loss it may not be there
		v.log.Warn("a seeded partition may not be durable yet", "partition", p.Name, "err", err)
	}
	v.namesChanged()
	return nil
}

// OnNames names the function that is told when names changed below without the kernel's knowledge. It must not wait for the kernel.
func (v *Volume) OnNames(f func()) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.onNames = f
}

func (v *Volume) namesChanged() {
	v.mu.RLock()
	f := v.onNames
	v.mu.RUnlock()
	if f != nil {
		f()
	}
}

func openBelow(parent int, name string) (Dir, error) {
	fd, err := sys.Open(parent, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return Dir{}, err
	}
	h, err := handle.At(fd, "")
	if err != nil {
		return Dir{}, errors.Join(err, unix.Close(fd))
	}
	return Dir{fd, h}, nil
}

// withNames calls do with a directory of .tierfs and the names in it, unless there are none.
func (v *Volume) withNames(name string, do func(dir int, names []string) error) error {
	d, err := openBelow(v.dirs.base, name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(d.FD)
	names, err := sys.Names(d.FD)
	if err != nil || len(names) == 0 {
		return err
	}
	return do(d.FD, names)
}

// enterPlanted reads a directory that nobody uses yet into the catalog, under the path that it will have.
func (v *Volume) enterPlanted(ctx context.Context, d Dir, path string) error {
	s := &scanner{v: v, dirs: map[handle.Handle]*dirScan{}, minted: map[marker.Incarnation]bool{}, kept: map[uploadKey]bool{}, alone: map[string]marker.Record{}}
	s.ctx, s.stop = context.WithCancel(ctx)
	defer s.stop()
	s.changed = sync.NewCond(&s.mu)
	v.partition(d, path)
	r := &dirScan{scanner: s, dir: d.Handle, ready: make(chan struct{}), live: map[uploadKey]bool{}}
	return r.names(d, path)
}

// placePlanted notes, durably, that no broker has opened a directory, and moves it from parent into the root. No start of a broker comes between the two.
func (v *Volume) placePlanted(parent int, dir handle.Handle, name string) error {
	p := &v.planted
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.notes < 0 {
		fd, err := durable.Mkdir(v.dirs.base, plantedDir, 0o700)
		if err != nil {
			return err
		}
		p.notes = fd
	}
	lock, err := handle.At(v.root, brokerLock)
	if err != nil {
		return err
	}
	if err := v.noteFresh(name); err != nil {
		return err
	}
	if err := v.step("plant:note", func() error { return durable.WriteFile(p.notes, name, []byte(dir.String()), 0o600) }); err != nil {
		return err
	}
	p.lock, p.names[dir], p.fresh[dir] = lock, name, true
	p.anyFresh.Store(true)
	v.planted.unopened.Store(int64(len(p.names)))
	return v.step("plant:rename", func() error { return sys.Rename(parent, name, v.root, name, unix.RENAME_NOREPLACE) })
}

// takenUp notes, durably, that a broker uses a directory, if that was not known.
func (v *Volume) takenUp(dir handle.Handle) error {
	p := &v.planted
	p.mu.Lock()
	defer p.mu.Unlock()
	name, ok := p.names[dir]
	if !ok {
		return nil
	}
	if err := v.step("plant:taken", func() error { return v.dropNote(name) }); err != nil {
		return err
	}
	delete(p.names, dir)
	v.planted.unopened.Store(int64(len(p.names)))
	return nil
}

// Unopened reports whether a directory was planted and no broker uses it yet: it may go at any time. It costs one atomic load while there is none.
func (v *Volume) Unopened(dir handle.Handle) bool {
	if v.planted.unopened.Load() == 0 {
		return false
	}
	v.planted.mu.Lock()
	defer v.planted.mu.Unlock()
	_, ok := v.planted.names[dir]
	return ok
}

// wasPlanted reports whether the file is in a directory that was planted since the broker has started: that the broker opens segments there which it has not made says
// nothing of a new start.
func (f *File) wasPlanted() bool {
	if !f.v.planted.anyFresh.Load() {
		return false
	}
	f.mu.RLock()
	defer f.mu.RUnlock()
	f.v.planted.mu.Lock()
	defer f.v.planted.mu.Unlock()
	return slices.ContainsFunc(f.links, func(l link) bool { return f.v.planted.fresh[l.dir] })
}

// creating is told before a file is made. A broker that makes its lock file starts.
func (v *Volume) creating(d Dir, name string) {
	if name == brokerLock && v.planted.anyFresh.Load() && v.isRoot(d) {
		v.prepareStart()
	}
}

// opening is told before a file is opened for writing. It costs one atomic load while nothing was planted.
func (f *File) opening() error {
	v := f.v
	if !v.planted.anyFresh.Load() {
		return nil
	}
	v.planted.mu.Lock()
	starts := f.handle == v.planted.lock
	v.planted.mu.Unlock()
	if starts {
		v.prepareStart()
		return nil
	}
	f.mu.RLock()
	links := slices.Clone(f.links)
	f.mu.RUnlock()
	for _, l := range links {
		if err := v.takenUp(l.dir); err != nil {
			return err
		}
	}
	return nil
}
