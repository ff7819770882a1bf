package tier

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/reserve"
	"github.com/tierfs/tierfs/internal/share"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
)

// Volume is a source directory with its catalog. All methods may be called in
// parallel.
type Volume struct {
	opt  Options
	root int
	log  *slog.Logger
	dirs stateDirs

	cold   *coldread.Policy
	asking chan struct{} // cap 1: held while the store is asked who owns the volume
	asked  asked

	swaps    swaps
	reserve  *reserve.Reserve
	retained retained
	ticks    ticks
	copies   copyPace
	form     form
	group    *share.Group
	leaving  atomic.Bool // see release
	renew    atomic.Bool // the holds in the records are in doubt: see RenewHolds
	block    int64       // bytes of the disk that a small file takes
	scanner  *scanner
	planted  plantings
	// forgetting is held while entries of the registry are removed, and while an orphan gets a tombstone, which needs one. It is taken before mu.
	forgetting sync.Mutex

	mu         sync.RWMutex   // guards what follows
	id         Identity       // only its epoch and nonce change after Open
	broker     *layout.Broker // nil while the layout is undecided
	files      map[handle.Handle]*File
	partitions map[handle.Handle]*Partition
	registry   map[marker.Incarnation]source.Registration
	tombstones map[string]*Tombstone         // by name
	renewed    map[marker.HoldID]bool        // holds that RenewHolds has made
	releases   map[string]*releasing         // deletions of shared objects that have begun, by the names of their tombstones
	unlinked   map[handle.Handle]nameless    // inodes without a name that a predecessor may have left open
	vacant     []marker.Incarnation          // of directories that were removed, until the next retirement
	compacted  map[layout.Partition]struct{} // that the broker says it compacts
	watches    []*Watch
	onChange   func(handle.Handle)
	onLeave    func(handle.Handle) bool
	onNames    func()
	owner      ownerState

	retire chan struct{} // cap 1: something may be due for retirement
}

// stateDirs are descriptors of the directories below .tierfs.
type stateDirs struct {
	base, partitions, intents, tombstones int
	lock                                  int
}

// ErrLocked: another process serves the volume.
var ErrLocked = source.ErrServed

// Known reports whether the source has been mounted by tierfs before.
func Known(root int) (bool, error) {
	var st unix.Stat_t
	err := unix.Fstatat(root, source.StateDir+"/"+source.VolumeFile, &st, unix.AT_SYMLINK_NOFOLLOW)
	if errors.Is(err, unix.ENOENT) {
		return false, nil
	}
	return err == nil, err
}

// Open takes the volume's lock, mints its identity at the first mount, raises its
// epoch, reads the catalog (names and records, no segment data), and finishes or
// undoes what a crash left half done; with Options.Behind it only begins to. Nothing of it needs the store. It fails
// with [ErrLocked] when another process serves the volume.
func Open(ctx context.Context, opt Options) (*Volume, error) {
	v := &Volume{
		opt: opt, root: opt.Root, log: opt.Log,
		files:      map[handle.Handle]*File{},
		partitions: map[handle.Handle]*Partition{},
		registry:   map[marker.Incarnation]source.Registration{},
		tombstones: map[string]*Tombstone{},
		releases:   map[string]*releasing{},
		renewed:    map[marker.HoldID]bool{},
		unlinked:   map[handle.Handle]nameless{},
		retire:     make(chan struct{}, 1),
		asking:     make(chan struct{}, 1),
	}
	var foresee func(func() []chunkcache.Place)
	if opt.Cache != nil {
		foresee = opt.Cache.Foresee
	}
	v.cold = coldread.New(coldread.Options{
		Cache: opt.Cache, Rules: v.Broker, Root: opt.Root, Starts: opt.Starts,
		Timeout: opt.FetchTimeout, ShortTimeout: opt.BusyTimeout, MaxBlocked: opt.MaxBlocked, Deny: opt.Deny, Foresee: foresee,
	})
	v.swaps.init()
	v.retained.dir, v.planted.notes = -1, -1
	if v.log == nil {
		v.log = slog.New(slog.DiscardHandler)
	}
	if err := v.openState(); err != nil {
		return nil, err
	}
	v.reserve = reserve.Open(reserve.Options{StateDir: v.dirs.base, Partitions: v.countPartitions, Log: v.log, Point: v.point})
	v.ticks.begin(opt.Takeover)
	if err := v.boot(ctx); err != nil {
		_ = v.Close()
		return nil, err
	}
	v.ticks.booted()
	v.reserve.Begin(opt.DirtyCap)
	v.scanner.begin()
	return v, nil
}

func (v *Volume) boot(ctx context.Context) error {
	if err := v.findBlock(); err != nil {
		return err
	}
	if err := v.loadIdentity(); err != nil {
		return err
	}
	v.group = v.newGroup()
	v.renew.Store(v.Housekeeping().Renew)
	if err := v.loadForm(); err != nil {
		return err
	}
	if err := v.loadRegistry(); err != nil {
		return err
	}
	if err := v.decideLayout(); err != nil {
		return err
	}
	if err := v.loadPlanted(); err != nil {
		return fmt.Errorf("planted partitions: %w", err)
	}
	if err := v.scan(ctx); err != nil {
		return err
	}
	return nil
}

func (v *Volume) openState() (err error) {
	d := &v.dirs
	*d = stateDirs{-1, -1, -1, -1, -1}
	defer func() {
		if err != nil {
			d.close()
		}
	}()
	if d.base, err = durable.Mkdir(v.root, source.StateDir, 0o700); err != nil {
		return err
	}
	if d.lock, err = takeLock(d.base, v.opt.Lock); err != nil {
		return err
	}
	for _, sub := range []struct {
		fd   *int
		name string
	}{{&d.partitions, "partitions"}, {&d.intents, "intents"}, {&d.tombstones, "tombstones"}} {
		if *sub.fd, err = durable.Mkdir(d.base, sub.name, 0o700); err != nil {
			return err
		}
	}
	for _, fd := range []int{d.base, d.partitions, d.intents, d.tombstones} {
		if err = durable.SweepTemp(fd); err != nil {
			return err
		}
	}
	return nil
}

// takeLock locks .tierfs/lock, or makes sure that inherited is that file, locked: 0 is
// no descriptor.
func takeLock(base, inherited int) (fd int, err error) {
	if inherited > 0 {
		fd, err = sameLock(base, inherited)
	} else {
		fd, err = unix.Openat(base, source.LockFile, unix.O_CREAT|unix.O_RDWR|unix.O_CLOEXEC|unix.O_NOFOLLOW, 0o600)
	}
	if err != nil {
		return -1, fmt.Errorf("open %s/%s: %w", source.StateDir, source.LockFile, err)
	}
	return source.TakeLock(fd)
}

// sameLock duplicates an inherited descriptor, if it is of the volume's lock file.
func sameLock(base, inherited int) (int, error) {
	var own, want unix.Stat_t
	if err := unix.Fstat(inherited, &own); err != nil {
		return -1, fmt.Errorf("inherited descriptor %d: %w", inherited, err)
	}
	if err := sys.Stat(base, source.LockFile, &want); err != nil {
		return -1, err
	}
	if own.Dev != want.Dev || own.Ino != want.Ino {
		return -1, fmt.Errorf("inherited descriptor %d is of another file", inherited)
	}
	return unix.FcntlInt(uintptr(inherited), unix.F_DUPFD_CLOEXEC, 0)
}

func (d *stateDirs) close() {
	for _, fd := range []int{d.base, d.partitions, d.intents, d.tombstones, d.lock} {
		if fd >= 0 {
			_ = unix.Close(fd)
		}
	}
}

// LockFD is a descriptor of .tierfs/lock, locked. It stays the volume's; whoever keeps
// a duplicate of it keeps the lock, also when this process dies, and can hand it to a
// successor (Options.Lock).
func (v *Volume) LockFD() int { return v.dirs.lock }

// Close gives the volume's lock back, unless somebody has a duplicate of LockFD. The
// caller has stopped everything that uses the volume.
func (v *Volume) Close() error {
	v.scanner.close()
	v.planted.close()
	v.retained.close()
	v.reserve.Close()
	v.dirs.close()
	return nil
}

// StateDir is a descriptor of .tierfs, for the cache's default place. It stays
// the volume's.
func (v *Volume) StateDir() int { return v.dirs.base }

// OnChange names the function that is told when attributes of an inode changed
// without the kernel's knowledge. It is called with no lock held.
func (v *Volume) OnChange(f func(handle.Handle)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.onChange = f
}

func (v *Volume) changed(h handle.Handle) {
	v.mu.RLock()
	f := v.onChange
	v.mu.RUnlock()
	if f != nil {
		f(h)
	}
}

// step runs one durable step on the local disk between its two named points. If the
// disk is full, the reserve gives way: a step can be run again after an ENOSPC.
func (v *Volume) step(name string, do func() error) error {
	return v.point(name, func() error { return v.reserve.Step(do) })
}

// point runs what is no step of that kind between two named points.
func (v *Volume) point(name string, do func() error) error {
	if v.opt.Step != nil {
		v.opt.Step(name)
	}
	if err := do(); err != nil {
		return err
	}
	if v.opt.Step != nil {
		v.opt.Step(name + ":done")
	}
	return nil
}

// Refused says why a step was not taken. It is no failure.
type Refused struct{ Reason layout.Reason }

func (r *Refused) Error() string { return "refused: " + string(r.Reason) }

func refuse(r layout.Reason) error { return &Refused{r} }

// FileOf returns the file of an inode, with a reference that the caller releases.
// One that was unlinked while it was remote, in this life of the volume or in an
// earlier one, still has its bytes, as long as somebody has it open.
func (v *Volume) FileOf(h handle.Handle) *File {
	v.mu.Lock()
	defer v.mu.Unlock()
	f := v.fileLocked(h)
	f.refs++
	return f
}

func (v *Volume) fileLocked(h handle.Handle) *File {
	f := v.files[h]
	if f == nil {
		f = newFile(v, h)
		if n, ok := v.unlinked[h]; ok {
			n.enter(f)
		}
		v.files[h] = f
	}
	return f
}

// known returns the file of an inode if there is one, without a reference.
func (v *Volume) known(h handle.Handle) *File {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.files[h]
}

// dropIfUnused forgets a file that neither the kernel nor the catalog needs. The
// caller holds v.mu. A file with known names is the catalog's.
func (v *Volume) dropIfUnused(f *File) {
	if f.refs > 0 || f.opens.Load() > 0 || f.catalogued {
		return
	}
	delete(v.files, f.handle)
}

// decideLayout takes the configured layout, or looks for signs of a broker.
func (v *Volume) decideLayout() error {
	broker, err := source.BrokerOf(v.root, v.opt.Layout, v.opt.QuietTime)
	if broker == nil || err != nil {
		return err
	}
	if v.opt.Cache != nil {
		v.opt.Cache.SetFirstFetch(broker.FirstFetch(), broker.FirstAnswer())
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.broker = broker
	for _, p := range v.partitions {
		p.classify()
		v.markDirty(p)
	}
	return nil
}

// Broker returns whose the volume is, nil while that is not known.
func (v *Volume) Broker() *layout.Broker {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.broker
}

// Layout returns the same with the methods of the first release.
func (v *Volume) Layout() layout.Rules { return v.Broker().Rules() }
