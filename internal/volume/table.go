package volume

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/internal/volume/manifest"
	"github.com/tierfs/tierfs/internal/volume/ptrset"
	"github.com/tierfs/tierfs/internal/volume/reader"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/alert"
)

// A Table is the segment table of a volume: its partitions, and the files that the kernel knows or
// that a partition needs. All methods may be called in parallel.
type Table struct {
	disk       *disk.Disk
	registry   *backing.Registry
	deletions  *deletion.Queue
	unlinked   *unlinkedFiles
	writeback  *writeback
	cache      *chunkcache.Cache
	scanner    *Scanner
	compaction *compactionTracker
	damage     *Damage
	layout     layout.Kind
	quietTime  time.Duration
	log        *slog.Logger
	noMarker   marker.Marker // always zero; see File.rec

	// The methods of [File] and [Partition] use these, because a File has room for only one pointer.
	reader        *reader.Reader
	manifests     *manifest.Builder
	cold          *coldread.Policy
	stamps        *Stamps
	startups      *Startups
	storeCheck    *StoreCheck
	makeMutable   func(context.Context, *File, Mutation) error
	suspectUpload func(f *File, rec, from marker.Marker, badBytes bool)

	moveThrottle moveThrottle
	watches      watchSet
	requestSpace atomic.Pointer[func() bool] // see SetSpaceRequest

	mu         sync.RWMutex   // guards the fields below, and most fields of each Partition
	broker     *layout.Broker // nil while the layout is undecided
	files      *ptrset.Set[linux.Handle, File]
	partitions map[linux.Handle]*Partition
	copying    map[string]bool // see SetCopying
	onChange   func(linux.Handle)
}

// FileOf returns the File of an inode, with a reference that the caller must release. A segment
// that was unlinked while it was remote stays readable as long as it is open, even across a
// takeover.
func (t *Table) FileOf(h linux.Handle) *File {
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.fileLocked(h)
	f.refs++
	return f
}

func (t *Table) fileLocked(h linux.Handle) *File {
	f := t.files.Get(h)
	if f == nil {
		f = newFile(t, h)
		t.unlinked.restore(f)
		t.files.Put(f)
	}
	return f
}

// knownFile returns the File of an inode, or nil if there is none. It takes no reference.
func (t *Table) knownFile(h linux.Handle) *File {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.files.Get(h)
}

// allFiles returns all files that the kernel knows or the segment table needs.
func (t *Table) allFiles() []*File {
	t.mu.RLock()
	defer t.mu.RUnlock()
	files := make([]*File, 0, t.files.Len())
	for f := range t.files.All() {
		files = append(files, f)
	}
	return files
}

// isDirty reports whether a file is being written, or was written through the mount since its last
// fsync or close.
func (t *Table) isDirty(dir int, name string) (bool, error) {
	h, err := linux.HandleAt(dir, name)
	if err != nil {
		return false, err
	}
	f := t.knownFile(h)
	return f != nil && (f.dirty.Load() || f.mutating.Load() > 0), nil
}

// dropIfUnused forgets a file that neither the kernel nor the segment table needs. The caller holds
// Table.mu.
func (t *Table) dropIfUnused(f *File) {
	if f.refs > 0 || f.opens.Load() > 0 || f.inTable {
		return
	}
	t.files.Delete(f.handle)
}

// OnChange sets the function that is called when the attributes of an inode have changed without
// the kernel's knowledge. The function is called with no lock held.
func (t *Table) OnChange(f func(linux.Handle)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.onChange = f
}

func (t *Table) notifyAttrChange(h linux.Handle) {
	t.mu.RLock()
	f := t.onChange
	t.mu.RUnlock()
	if f != nil {
		f(h)
	}
}

// Broker returns the rules of the volume's broker, or nil while the layout is unknown.
func (t *Table) Broker() *layout.Broker {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.broker
}

// Bounds reads the broker's checkpoints, which limit what may be evicted.
func (t *Table) Bounds() (layout.Bounds, error) {
	rules := t.Broker()
	if rules == nil {
		return nil, refuse(reasonUndecided)
	}
	return rules.Bounds(t.disk.Checkpoint)
}

// decideLayout applies the configured layout, or detects the broker from its files.
func (t *Table) decideLayout() error {
	broker, err := backing.BrokerOf(t.disk.Root, t.layout, t.quietTime)
	if broker == nil || err != nil {
		return err
	}
	if t.cache != nil {
		t.cache.SetFirstFetch(broker.FirstFetch(), broker.FirstResponse())
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.broker = broker
	for _, p := range t.partitions {
		p.classify()
		p.markDirty()
	}
	return nil
}

// detectLayout tries to detect the layout if that is still unknown and the new name is a segment's.
// It reads directories, so the caller must hold no lock.
func (t *Table) detectLayout(name string) {
	if _, ok := backing.SegmentBaseOffset(name); !ok || t.Broker() != nil {
		return
	}
	if err := t.decideLayout(); err != nil {
		t.log.Error("cannot detect the layout", "err", err, alert.Event())
	}
}
