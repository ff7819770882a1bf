package segments

import (
	"log/slog"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/base/reserve"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/internal/store/share"
	"github.com/tierfs/tierfs/internal/volume/coldread"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/internal/volume/keepdeleted"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
)

// A Volume is a backing directory together with its in-memory catalog of partitions and files. All
// methods may be called in parallel.
type Volume struct {
	opt  Options
	root int
	log  *slog.Logger
	dirs stateDirs

	registry *backing.Registry
	owner    *ownership.Manager
	format   *formatVersion

	cold       *coldread.Policy
	storeCheck storeCheckState

	deletions    *deletion.Queue
	collector    *deletion.Collector
	deleted      *keepdeleted.Keeper
	unlinked     *unlinkedFiles
	housekeeping *housekeepingFile
	membership   *membership

	swaps        swaps
	reserve      *reserve.Reserve
	writeback    *writeback
	startFiles   *startFiles
	tables       *remote.Tables
	watches      watchSet
	moveThrottle moveThrottle
	group        *share.Group
	mustRenew    atomic.Bool // the markers' references are unreliable; see RenewHolds
	blockSize    int64       // the disk usage of a small file, in bytes
	scanner      *scanner
	seeder       *seeder
	repairer     *repairer

	mu         sync.RWMutex   // the catalog lock; guards the fields below
	broker     *layout.Broker // nil while the layout is undecided
	files      map[handle.Handle]*File
	partitions map[handle.Handle]*Partition
	renewed    map[marker.HoldID]bool      // the references that RenewHolds has created
	compacted  map[layout.Partition]uint64 // the log cleaner's checkpoint, which lists the compacted partitions
	retaining  map[*Partition]struct{}     // the partitions whose cleanerState.uploaded is set
	onChange   func(handle.Handle)
}

// StateDir returns a descriptor of .tierfs, which is the default location of the chunk cache. The
// descriptor belongs to the volume.
func (v *Volume) StateDir() int { return v.dirs.base }

// openDir opens a backing directory for the *at system calls and for fsync.
func (v *Volume) openDir(h handle.Handle) (int, error) {
	return h.Open(v.root, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC)
}

// OnChange sets the function that is called when the attributes of an inode have changed without
// the kernel's knowledge. The function is called with no lock held.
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

// step runs one durable step on the local disk between the crash-test hooks name and name+":done".
// If the disk is full, it frees space from the reserve and calls do again, so do must be safe to
// repeat after ENOSPC.
func (v *Volume) step(name string, do func() error) error {
	return v.point(name, func() error { return v.reserve.Step(do) })
}

// point runs do between the crash-test hooks name and name+":done". Unlike step, it does not retry
// on ENOSPC.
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

// Refused is the error of an operation whose conditions are not met. It does not indicate a
// failure.
type Refused struct{ Reason layout.Reason }

func (r *Refused) Error() string { return "refused: " + string(r.Reason) }

func refuse(r layout.Reason) error { return &Refused{r} }

// FileOf returns the File of an inode, with a reference that the caller must release. A segment
// that was unlinked while it was remote stays readable as long as it is open, even across a
// takeover.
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

// knownFile returns the File of an inode, or nil if there is none. It takes no reference.
func (v *Volume) knownFile(h handle.Handle) *File {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.files[h]
}

// isDirty reports whether a file is being written, or was written through the mount since its last
// fsync or close.
func (v *Volume) isDirty(dir int, name string) (bool, error) {
	h, err := handle.At(dir, name)
	if err != nil {
		return false, err
	}
	f := v.knownFile(h)
	return f != nil && (f.dirty.Load() || f.mutating.Load() > 0), nil
}

// dropIfUnused forgets a file that neither the kernel nor the catalog needs. The caller holds v.mu.
func (v *Volume) dropIfUnused(f *File) {
	if f.refs > 0 || f.opens.Load() > 0 || f.catalogued {
		return
	}
	delete(v.files, f.handle)
}

// Broker returns the rules of the volume's broker, or nil while the layout is unknown.
func (v *Volume) Broker() *layout.Broker {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.broker
}

// Bounds reads the broker's checkpoints, which limit what may be evicted.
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
