package volume

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"unique"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/digest"
	"github.com/tierfs/tierfs/internal/volume/reader"
	"github.com/tierfs/tierfs/marker"
)

// A link is one name of a file. It consists of the directory and the name that the broker sees.
type link struct {
	parent unique.Handle[linux.Handle] // interned, which halves the size of a link
	name   string
}

func newLink(dir linux.Handle, name string) link { return link{unique.Make(dir), name} }

func (l link) dir() linux.Handle {
	if l == (link{}) {
		return linux.Handle{}
	}
	return l.parent.Value()
}

// A File represents one inode of the backing directory. Each regular file that the kernel knows or
// the segment table needs has one File, however many names it has. All methods may be called in
// parallel.
type File struct {
	table  *Table
	handle linux.Handle

	// There may be millions of files, and most are remote segments that are not in use. Fields that
	// few files need are therefore in fileUse, fileRare and fileTransfer. TestFileSize limits the
	// size of this struct.

	refs int32 // references held by package fs; guarded by Table.mu
	// mutating counts the mutations in flight, which may not have changed the data yet.
	mutating atomic.Int32
	opens    atomic.Int32 // the broker's open handles
	writers  atomic.Int32 // the open handles that may write
	// changes counts the mutations of the data. An upload is valid for one value of the counter.
	changes atomic.Int64
	synced  atomic.Int64            // the tick of the last successful fsync
	use     atomic.Pointer[fileUse] // nil until first needed; see ensureUse

	// dirty is set if the file was written through the mount since the last fsync or close, or
	// since the release of its last writable handle.
	dirty atomic.Bool
	// reopened is set for a file that was open for writing at a takeover. dirty is then only an
	// assumption, and the broker may never fsync the file again, so tierfs flushes it.
	reopened atomic.Bool
	// stateUnknown is set while an inherited file has not been used: see inherit.go.
	stateUnknown atomic.Bool

	// inTable is set if the segment table needs the file, because it is a segment or has a marker.
	// It is guarded by Table.mu.
	inTable bool

	// state is changed only by setState. mu guards it, adopted and the fields after mu.
	state   State
	adopted bool // see Transfers.Adopted
	// mu is held shared by each mutation and each local READ. It is held exclusively by the steps
	// that change where the data is, and by changes of the file's names.
	mu sync.RWMutex
	// rec is the marker, which is valid unless state is Local or Quarantined. It is never nil, and is
	// replaced instead of modified, because all files without a marker share Table.noMarker.
	rec   *marker.Marker
	links []link // the known names, in no order
}

func newFile(table *Table, h linux.Handle) *File {
	return &File{table: table, handle: h, rec: &table.noMarker}
}

// fileUse is the state of a file that has been read, changed, uploaded or measured. A sidecar file
// normally has none.
type fileUse struct {
	transfer *fileTransfer // guarded by File.mu; may be nil; see transferInfo and ensureTransfer

	// digest is nil unless the file is a segment in the state Local that this process has created.
	digest atomic.Pointer[digest.Running]

	read reader.State // the state of remote reads

	stalePages atomic.Bool // see eviction.dropMountPages

	sizes     atomic.Pointer[usageCache]        // nil until the first call of Usage
	doneFuncs atomic.Pointer[mutationDoneFuncs] // nil until the first mutation
	rare      atomic.Pointer[fileRare]          // nil until first needed; see ensureRare
}

// fileRare is the state that an ordinary segment never needs between its creation and its deletion.
type fileRare struct {
	flush  flushBackoff
	upload uploadAttempts
	// hasNonSegmentName is set if the backing file is named *.remote under a name that is not a
	// segment's. See Namespace.hasMarker.
	hasNonSegmentName atomic.Bool
	// urgentRehydrations counts the calls of Rehydrate, for which the broker may be waiting.
	urgentRehydrations atomic.Int32
	// retained is the name of the file's link in .tierfs/unlinked. See unlinkedFiles.retain.
	retained atomic.Pointer[string]
	// archived is set if an eviction found the object in an archive storage class.
	archived atomic.Pointer[archivedObject]
	// rehydrateRequested is when RehydrateOnRequest was last called for the file, in Unix
	// nanoseconds, or 0.
	rehydrateRequested atomic.Int64
	// lookups has the offsets for which the start file was made, or is nil.
	lookups         atomic.Pointer[[]uint64]
	rehydrationSlot atomic.Pointer[chan struct{}] // a semaphore of capacity 1, held during a rehydration
}

// rare returns the file's fileRare, or nil.
func (f *File) rare() *fileRare {
	if use := f.use.Load(); use != nil {
		return use.rare.Load()
	}
	return nil
}

func (f *File) ensureRare() *fileRare {
	return loadOrInit(&f.ensureUse().rare, func() *fileRare { return new(fileRare) })
}

// ensureUse returns the file's fileUse, which it allocates on first use. The caller may change it.
func (f *File) ensureUse() *fileUse {
	return loadOrInit(&f.use, func() *fileUse { return new(fileUse) })
}

// fileTransfer is the state of a file that has an N.uploaded marker, or that is quarantined.
// File.mu guards it.
type fileTransfer struct {
	// markerLink is the name next to which N.uploaded is, in the states Uploaded, Evicting and
	// Rehydrating.
	markerLink link
	// needsCompare is set if the scan found the file with its marker, and the two have not been
	// compared yet.
	needsCompare bool
	// written is set if the data may have changed through the mount since the upload. See [Damage].
	written bool
	// origin is a durable fact about how the file may have come to differ from its object:
	// [backing.Reactivated], [backing.HandedBack], a removal, or none.
	origin backing.Damage
	// compared is the change counter, plus 1, at the last successful comparison of the file's data
	// with its marker. It is 0 if they were never compared.
	compared         int64
	quarantineReason string       // for Quarantined
	times            linux.Times  // for Rehydrating: the original timestamps, which the download changes
	rehydration      *rehydration // the only rehydration that may write into the inode, or nil
	evicting         bool         // for Evicting: an eviction is about to truncate the file
}

// transferInfo returns a copy of the file's transfer state, or the zero value if there is none. The
// caller holds mu.
func (f *File) transferInfo() fileTransfer {
	use := f.use.Load()
	if use == nil || use.transfer == nil {
		return fileTransfer{}
	}
	return *use.transfer
}

// ensureTransfer returns the file's transfer state for modification, and allocates it if necessary.
// The caller holds mu exclusively.
func (f *File) ensureTransfer() *fileTransfer {
	use := f.ensureUse()
	if use.transfer == nil {
		use.transfer = new(fileTransfer)
	}
	return use.transfer
}

// endTransfer discards the transfer state of a file that is now Local or Remote, and has no
// N.uploaded. The caller holds mu exclusively.
func (f *File) endTransfer() {
	use := f.ensureUse()
	use.transfer = nil

	// A remote segment may stay idle for years. These caches are recreated on demand.
	use.sizes.Store(nil)
	use.doneFuncs.Store(nil)
}

// isInterrupted reports whether the file is between local and remote although no eviction or
// rehydration is in flight. The caller holds mu.
func (f *File) isInterrupted() bool {
	switch f.state {
	case Evicting:
		return !f.transferInfo().evicting
	case Rehydrating:
		return f.transferInfo().rehydration == nil
	}
	return false
}

// needsCompare reports whether the scan found the file with its marker, and the two have not been
// compared yet.
func (f *File) needsCompare() bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.transferInfo().needsCompare
}

// loadOrInit returns the value of p. If p is nil, it first stores the result of make. Concurrent
// callers all get the same value.
func loadOrInit[T any](p *atomic.Pointer[T], make func() *T) *T {
	for { // the value may be discarded at any time
		if have := p.Load(); have != nil {
			return have
		}
		p.CompareAndSwap(nil, make())
	}
}

// Handle returns the file handle that identifies the file's inode.
func (f *File) Handle() linux.Handle { return f.handle }

// State returns where the file's data is. The result may be outdated as soon as State returns.
func (f *File) State() State {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.state
}

// Record returns the file's marker. It returns false if no object has the file's data.
func (f *File) Record() (marker.Marker, bool) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return *f.rec, f.hasMarker()
}

// A fileSnapshot is one consistent view of a file.
type fileSnapshot struct {
	state State
	rec   marker.Marker
	links int // the number of known names
}

// hasNamedMarker reports whether the file has a marker and is not unlinked.
func (s fileSnapshot) hasNamedMarker() bool { return hasObject(s.state) && s.links > 0 }

func (f *File) snapshot() fileSnapshot {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return fileSnapshot{f.state, *f.rec, len(f.links)}
}

// Changes returns the number of mutations of the data. The data is unchanged as long as the number
// is.
func (f *File) Changes() int64 { return f.changes.Load() }

// changesIfIdle returns the change counter, and whether no mutation is in flight. Only in that case
// does a later read see all the counted changes.
func (f *File) changesIfIdle() (changes int64, idle bool) {
	changes = f.changes.Load()
	return changes, f.mutating.Load() == 0
}

func (f *File) hasMarker() bool { return hasObject(f.state) }

// Stat returns the attributes of an open descriptor of the file as the broker sees them. A remote
// segment has its full size, and a segment that is being rehydrated has its original timestamps.
// Neither an eviction nor a rehydration changes the ctime: see [SaveCtime]. The block count is that
// of the backing file, so it shows the real disk usage. No step can run between the fstat and the
// check of the file's state.
func (f *File) Stat(fd int, st *unix.Stat_t) error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if err := unix.Fstat(fd, st); err != nil {
		return err
	}
	f.adjustStat(fd, "", st)
	return nil
}

// adjustStat turns the attributes of the backing file into those that the broker sees. The caller
// has held mu since before it read the attributes. The backing file is name in the directory fd, or
// fd itself if name is "".
func (f *File) adjustStat(fd int, name string, st *unix.Stat_t) {
	if f.state == Quarantined && st.Size == 0 {
		st.Size = marker.Size // With a size of 0, reads would succeed without the kernel sending any request.
	}
	defer f.adjustCtime(fd, name, st)
	if !f.state.readRemotely() {
		return
	}
	st.Size = f.rec.Size
	if f.state == Rehydrating {
		st.Atim, st.Mtim = f.transferInfo().times[0], f.transferInfo().times[1]
	}
	if len(f.links) == 0 {
		st.Nlink = 0 // the remaining link is the tombstone
	}
}

// Opened counts a handle that the broker has opened. write is set if the handle may write.
func (f *File) Opened(write bool) {
	f.opens.Add(1)
	if write {
		f.writers.Add(1)
	}
}

// Reopened is Opened for a handle from before a takeover. If the handle may write, the file counts
// as dirty, because the kernel may have dirty pages of it that this daemon does not know about.
func (f *File) Reopened(write bool) {
	f.Opened(write)
	if write {
		f.dirty.Store(true)
		f.reopened.Store(true)
	}
}

// Closed undoes Opened. After the last writable handle is closed, the file counts as clean, because
// the kernel has written back its dirty pages.
func (f *File) Closed(write bool) {
	if write && f.writers.Add(-1) == 0 {
		f.markClean()
	}
	if f.opens.Add(-1) == 0 {
		f.table.unlinked.unretain(f)
		f.table.deletions.Wake()
	}
}

// Writable reports whether the broker has a writable handle, or a mapping that was made from one.
func (f *File) Writable() bool { return f.writers.Load() > 0 }

// Synced reports a successful close through the mount, before which the kernel wrote back the
// file's dirty pages. The kernel may have accepted more writes in the meantime, so with several
// writers a close guarantees less than an fsync. See [File.Syncing].
func (f *File) Synced() { f.markClean() }

func (f *File) markClean() {
	if f.dirty.Swap(false) {
		f.table.fileChanged(f)
	}
}

// open opens the backing file.
func (f *File) open(flags int) (int, error) {
	return f.handle.Open(f.table.disk.Root, flags|unix.O_CLOEXEC|unix.O_NOFOLLOW)
}

// primaryLink returns the name next to which the segment's sidecar files are expected. It prefers a
// name with the marker's base offset, and returns false if the file has no name. The caller holds
// mu.
func (f *File) primaryLink() (link, bool) {
	for _, l := range f.links {
		if start, _, ok := segment.ParseBaseOffset(l.name); ok && start == f.rec.Start {
			return l, true
		}
	}
	if len(f.links) == 0 {
		return link{}, false
	}
	return f.links[0], true
}

// isSidecar reports whether the file is named after a segment, but has no records. The caller holds
// mu.
func (f *File) isSidecar() bool {
	hasRecords := func(l link) bool { return strings.Contains(l.name, bucket.LogSuffix) }
	return f.state == Local && len(f.links) > 0 && !slices.ContainsFunc(f.links, hasRecords)
}

// RarelyUsed reports whether the file is a remote segment or a sidecar file. A takeover does not
// learn the names of sidecar files, so each inherited file without a known name counts as one.
func RarelyUsed(f *File, inherited bool) bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.state == Remote || f.isSidecar() || (inherited && len(f.links) == 0)
}

// KnownName returns a directory and the file's name in it, for messages. The name is empty if it is
// unknown or may be changing. The caller may hold the file's lock.
func KnownName(f *File) (dir linux.Handle, name string) {
	if !f.mu.TryRLock() {
		return linux.Handle{}, ""
	}
	defer f.mu.RUnlock()
	l, _ := f.primaryLink()
	return l.dir(), l.name
}

// dirs returns the directories in which the file has a name.
func (f *File) dirs() []linux.Handle {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return dirsOf(f.links)
}

func dirsOf(links []link) []linux.Handle {
	dirs := make([]linux.Handle, len(links))
	for i, l := range links {
		dirs[i] = l.dir()
	}
	return dirs
}

func (f *File) addLink(l link) {
	if !slices.Contains(f.links, l) {
		f.links = append(f.links, l)
	}
}

func (f *File) removeLink(l link) {
	f.links = slices.DeleteFunc(f.links, func(have link) bool { return have == l })
}

// moveLink replaces one of the file's names. The caller renames the marker file.
func (f *File) moveLink(old, new link) {
	f.removeLink(old)
	f.addLink(new)
	if f.transferInfo().markerLink == old {
		f.ensureTransfer().markerLink = new
	}
}
