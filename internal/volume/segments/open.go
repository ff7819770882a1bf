package segments

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/base/reserve"
	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/internal/volume/coldread"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/marker"
)

// stateDirs has the descriptors of .tierfs, its subdirectories and its lock file.
type stateDirs struct {
	base, partitions, intents, tombstones int
	lock                                  int
}

// ErrLocked reports that another process is serving the volume.
var ErrLocked = backing.ErrServed

// Known reports whether tierfs has mounted the backing directory before.
func Known(root int) (bool, error) {
	var st unix.Stat_t
	err := unix.Fstatat(root, backing.StateDir+"/"+backing.VolumeFile, &st, unix.AT_SYMLINK_NOFOLLOW)
	if errors.Is(err, unix.ENOENT) {
		return false, nil
	}
	return err == nil, err
}

// Open opens a volume. It takes the volume's lock, generates an identity at the first mount, raises
// the epoch, scans the names and markers into the catalog, and finishes or undoes the operations
// that a crash has interrupted. With Options.Behind, the scan may continue after Open returns. Open
// never needs the store. It fails with [ErrLocked] if another process is serving the volume.
func Open(ctx context.Context, opt Options) (*Volume, error) {
	v := &Volume{
		opt: opt, root: opt.Root, log: opt.Log,
		files:      map[handle.Handle]*File{},
		partitions: map[handle.Handle]*Partition{},
		renewed:    map[marker.HoldID]bool{},
	}
	cold := coldread.Options{
		Cache: opt.Cache, Rules: v.Broker, Root: opt.Root, Startups: opt.Starts, Log: opt.Log,
		Timeout: opt.FetchTimeout, ShortTimeout: opt.BusyTimeout, MaxBlocked: opt.MaxBlocked, Deny: opt.Deny, Recover: opt.RecoverReads,
	}
	if opt.Cache != nil {
		cold.PrefetchTargets = opt.Cache.Foresee
	}
	v.cold = coldread.New(cold)
	v.swaps.init()
	if v.log == nil {
		v.log = slog.New(slog.DiscardHandler)
	}
	v.writeback = &writeback{enabled: opt.Writeback, fsync: opt.Flush, log: v.log}
	v.startFiles = &startFiles{openDir: v.openDir, log: v.log}
	if err := v.openState(); err != nil {
		return nil, err
	}
	v.reserve = reserve.Open(reserve.Options{StateDir: v.dirs.base, Partitions: v.countPartitions, Log: v.log, Point: v.point})
	v.tables = &remote.Tables{StateDir: v.dirs.base, MayWrite: func() bool { return !v.reserve.Full() }}
	v.deletions = deletion.NewQueue(deletion.QueueOptions{Dir: v.dirs.tombstones, Grace: opt.DeleteGrace, Step: v.step, Log: v.log})
	v.deletions.Retain(manifestRetainer(v)) // before the keeper, which takes its uploads over
	v.unlinked = newUnlinkedFiles(v.dirs, v.deletions, v.reserve, v.log)
	v.housekeeping = &housekeepingFile{stateDir: v.dirs.base, step: v.step, log: v.log}
	v.seeder = newSeeder(v.root, v.dirs.base, v, v.step, v.log)
	v.writeback.clock.begin(opt.Takeover)
	if err := v.boot(ctx); err != nil {
		_ = v.Close()
		return nil, err
	}
	v.writeback.clock.opened()
	v.reserve.Begin(opt.DirtyCap)
	v.scanner.startBackground()
	return v, nil
}

func (v *Volume) boot(ctx context.Context) (err error) {
	if err := v.loadBlockSize(); err != nil {
		return err
	}
	v.registry, err = backing.LoadRegistry(v.dirs.partitions, v.step, v.log)
	if err != nil {
		return err
	}
	v.owner, err = ownership.Open(ownershipOptions(v))
	if err != nil {
		return err
	}
	v.group = newGroup(v.opt, v.Identity())
	v.membership = &membership{group: v.group, prefix: v.opt.Share.Prefix, groupName: v.ShareGroup, partitions: v.replicaPaths}
	v.membership.registry = v.registry
	v.membership.isClone = v.owner.IsClone
	v.mustRenew.Store(v.Housekeeping().Renew)
	v.format = &formatVersion{
		stateDir: v.dirs.base, step: v.step, log: v.log, refuseOlder: v.opt.RefuseOlder, refuseUnshared: v.opt.RefuseUnshared,
		refuseUnattached: v.opt.RefuseUnattached,
	}
	if err := v.format.read(v.owner.IsClone()); err != nil {
		return err
	}
	v.collector = newCollector(v)
	v.deleted, err = openKeeper(v)
	if err != nil {
		return err
	}
	v.repairer = &repairer{volume: v, registry: v.registry, store: v.opt.Store, wake: v.deletions.Wake, log: v.log}
	if err := v.decideLayout(); err != nil {
		return err
	}
	if err := v.seeder.load(v.opt.Takeover); err != nil {
		return fmt.Errorf("seeded partitions: %w", err)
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
	d.base, err = durable.Mkdir(v.root, backing.StateDir, 0o700)
	if err != nil {
		return err
	}
	d.lock, err = takeLock(d.base, v.opt.Lock)
	if err != nil {
		return err
	}
	for _, sub := range []struct {
		fd   *int
		name string
	}{{&d.partitions, "partitions"}, {&d.intents, "intents"}, {&d.tombstones, "tombstones"}} {
		*sub.fd, err = durable.Mkdir(d.base, sub.name, 0o700)
		if err != nil {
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

// takeLock locks .tierfs/lock. If inherited is not 0, it verifies that this descriptor refers to
// the lock file, and locks a duplicate of it.
func takeLock(base, inherited int) (fd int, err error) {
	if inherited > 0 {
		fd, err = dupInheritedLock(base, inherited)
	} else {
		fd, err = unix.Openat(base, backing.LockFile, unix.O_CREAT|unix.O_RDWR|unix.O_CLOEXEC|unix.O_NOFOLLOW, 0o600)
	}
	if err != nil {
		return -1, fmt.Errorf("open %s/%s: %w", backing.StateDir, backing.LockFile, err)
	}
	return backing.TakeLock(fd)
}

// dupInheritedLock duplicates an inherited descriptor after verifying that it refers to the
// volume's lock file.
func dupInheritedLock(base, inherited int) (int, error) {
	var own, want unix.Stat_t
	if err := unix.Fstat(inherited, &own); err != nil {
		return -1, fmt.Errorf("inherited descriptor %d: %w", inherited, err)
	}
	if err := sys.Stat(base, backing.LockFile, &want); err != nil {
		return -1, err
	}
	if own.Dev != want.Dev || own.Ino != want.Ino {
		return -1, fmt.Errorf("inherited descriptor %d refers to a different file", inherited)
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

// LockFD returns the locked descriptor of .tierfs/lock, which belongs to the volume. A process that
// has a duplicate of it keeps the lock even if this process dies, and can pass the lock to a
// successor (see Options.Lock).
func (v *Volume) LockFD() int { return v.dirs.lock }

// Close releases the volume's lock, unless a duplicate of LockFD is still open. The caller must
// have stopped all users of the volume.
func (v *Volume) Close() error {
	v.scanner.close()
	v.seeder.close()
	v.unlinked.close()
	v.reserve.Close()
	v.dirs.close()
	return nil
}

// decideLayout applies the configured layout, or detects the broker from its files.
func (v *Volume) decideLayout() error {
	broker, err := backing.BrokerOf(v.root, v.opt.Layout, v.opt.QuietTime)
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
		p.markDirty()
	}
	return nil
}
