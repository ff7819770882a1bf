package disk

import (
	"errors"
	"hash/maphash"
	"log/slog"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/volume/reserve"
)

// Options configure a Disk.
type Options struct {
	// Root is a descriptor of the backing directory. It belongs to the caller, and must stay open
	// as long as the Disk is.
	Root int
	// Lock is a descriptor of .tierfs/lock that another process has locked for this one, or 0.
	Lock int
	// Partitions returns the number of partitions, on which the size of the reserve depends.
	Partitions func() int
	// Hook, if set, is called at each crash point with its name.
	Hook func(name string)
	Log  *slog.Logger
}

// A Disk is an open and locked backing directory. Its descriptors are valid until Close. All other
// methods may be called in parallel.
type Disk struct {
	Root  int // the backing directory
	State int // .tierfs, which is also the default location of the chunk cache
	// These are the subdirectories of .tierfs.
	Partitions, Intents, Tombstones int
	BlockSize                       int64 // the disk usage of a small file, in bytes

	Reserve      *reserve.Reserve
	Housekeeping *Housekeeping

	lock  int
	hook  backing.Steps
	swaps swaps

	syncFails   atomic.Bool // see Synced
	checkpoints sync.Map    // has a parsedCheckpoint for each name
}

// Known reports whether tierfs has mounted the backing directory before.
func Known(root int) (bool, error) {
	var st unix.Stat_t
	err := unix.Fstatat(root, backing.StateDir+"/"+backing.VolumeFile, &st, unix.AT_SYMLINK_NOFOLLOW)
	if errors.Is(err, unix.ENOENT) {
		return false, nil
	}
	if errors.Is(err, unix.ENOTDIR) { // an unmount packs .tierfs into a file if no segment is evicted
		return backing.IsPacked(root)
	}
	return err == nil, err
}

// Open creates .tierfs if necessary, and takes the volume's lock. It fails with [backing.ErrServed]
// if another process is serving the volume.
func Open(opt Options) (*Disk, error) {
	d := &Disk{Root: opt.Root, State: -1, Partitions: -1, Intents: -1, Tombstones: -1, lock: -1, hook: opt.Hook}
	if err := d.openState(opt.Lock); err != nil {
		d.closeState()
		return nil, err
	}
	d.swaps.seed = maphash.MakeSeed()
	d.Reserve = reserve.Open(reserve.Options{StateDir: d.State, Partitions: opt.Partitions, Log: opt.Log, Point: d.Point})
	d.Housekeeping = &Housekeeping{stateDir: d.State, step: d.Step, log: opt.Log}
	if err := d.loadBlockSize(); err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

func (d *Disk) openState(inheritedLock int) (err error) {
	d.State, err = durable.Mkdir(d.Root, backing.StateDir, 0o700)
	if err != nil {
		return err
	}
	d.lock, err = takeLock(d.State, inheritedLock)
	if err != nil {
		return err
	}
	for _, sub := range []struct {
		fd   *int
		name string
	}{{&d.Partitions, "partitions"}, {&d.Intents, "intents"}, {&d.Tombstones, "tombstones"}} {
		*sub.fd, err = durable.Mkdir(d.State, sub.name, 0o700)
		if err != nil {
			return err
		}
	}
	for _, fd := range []int{d.State, d.Partitions, d.Intents, d.Tombstones} {
		if err = durable.RemoveTemp(fd); err != nil {
			return err
		}
	}
	return nil
}

// RaiseFormat gives the volume the current format. It fails if the volume has a later one. A failed
// write only leaves the work to the next mount, so that a full disk can be mounted.
func (d *Disk) RaiseFormat(log *slog.Logger) error {
	if _, err := backing.ReadFormat(d.State); err != nil {
		return err
	}
	if err := d.Step("volume:form", func() error { return backing.RaiseFormat(d.State) }); err != nil {
		log.Info("cannot raise the volume's format version; the next mount tries again", "err", err)
	}
	return nil
}

// loadBlockSize reads the backing file system's block size, which is the disk space that a marker
// uses.
func (d *Disk) loadBlockSize() error {
	var st unix.Statfs_t
	if err := linux.Retry(func() error { return unix.Fstatfs(d.Root, &st) }); err != nil {
		return linux.PathError("statfs", "", err)
	}
	d.BlockSize = st.Bsize
	return nil
}

// Close releases the volume's lock, unless a duplicate of LockFD is still open.
func (d *Disk) Close() {
	d.Reserve.Close()
	d.closeState()
}

func (d *Disk) closeState() {
	for _, fd := range []int{d.State, d.Partitions, d.Intents, d.Tombstones, d.lock} {
		if fd >= 0 {
			_ = unix.Close(fd)
		}
	}
}
