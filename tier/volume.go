package tier

import (
	"log/slog"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/deletion"
	"github.com/tierfs/tierfs/internal/ownership"
	"github.com/tierfs/tierfs/internal/reserve"
	"github.com/tierfs/tierfs/internal/share"
	"github.com/tierfs/tierfs/internal/source"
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

	registry *source.Registry
	owner    *ownership.Manager
	format   *formatVersion

	cold       *coldread.Policy
	storeCheck storeCheckState

	deletions    *deletion.Queue
	collector    *deletion.Collector
	unlinked     *unlinkedFiles
	housekeeping *housekeepingFile
	membership   *membership

	swaps        swaps
	reserve      *reserve.Reserve
	writeback    *writeback
	startFiles   *startFiles
	watches      watchSet
	moveThrottle moveThrottle
	group        *share.Group
	mustRenew    atomic.Bool // the holds in the records are in doubt: see RenewHolds
	blockSize    int64       // bytes of the disk that a small file takes
	scanner      *scanner
	seeder       *seeder
	repairer     *repairer

	mu         sync.RWMutex   // guards what follows
	broker     *layout.Broker // nil while the layout is undecided
	files      map[handle.Handle]*File
	partitions map[handle.Handle]*Partition
	renewed    map[marker.HoldID]bool        // holds that RenewHolds has made
	compacted  map[layout.Partition]struct{} // that the broker says it compacts
	onChange   func(handle.Handle)
}

// StateDir is a descriptor of .tierfs, for the cache's default place. It stays
// the volume's.
func (v *Volume) StateDir() int { return v.dirs.base }

// openDir opens a directory of the source for *at calls and for its fsync.
func (v *Volume) openDir(h handle.Handle) (int, error) {
	return h.Open(v.root, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC)
}

// OnChange names the function that is told when attributes of an inode changed
// without the kernel's knowledge. It is called with no lock held.
func (v *Volume) OnChange(f func(handle.Handle)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.onChange = f
}

func (v *Volume) notifyAttrChange(h handle.Handle) {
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
		v.unlinked.restore(f)
		v.files[h] = f
	}
	return f
}

// knownFile returns the file of an inode if there is one, without a reference.
func (v *Volume) knownFile(h handle.Handle) *File {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.files[h]
}

// isDirty reports whether a file was written through the mount since its last fsync
// or close, or is being written now.
func (v *Volume) isDirty(dir int, name string) (bool, error) {
	h, err := handle.At(dir, name)
	if err != nil {
		return false, err
	}
	f := v.knownFile(h)
	return f != nil && (f.dirty.Load() || f.mutating.Load() > 0), nil
}

// dropIfUnused forgets a file that neither the kernel nor the catalog needs. The
// caller holds v.mu. A file with known names is the catalog's.
func (v *Volume) dropIfUnused(f *File) {
	if f.refs > 0 || f.opens.Load() > 0 || f.catalogued {
		return
	}
	delete(v.files, f.handle)
}

// Broker returns whose the volume is, nil while that is not known.
func (v *Volume) Broker() *layout.Broker {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.broker
}

// Bounds reads what the broker's checkpoints allow.
func (v *Volume) Bounds() (layout.Bounds, error) {
	rules := v.Broker()
	if rules == nil {
		return nil, refuse(reasonUndecided)
	}
	return rules.Bounds(v.readCheckpoint)
}

// readCheckpoint reads a broker's checkpoint file.
func (v *Volume) readCheckpoint(name string) ([]byte, error) {
	return durable.ReadFile(v.root, name, 64<<20)
}
