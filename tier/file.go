package tier

import (
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/segment"
)

// Sentinels of reads and mutations.
var (
	// ErrQuarantined: the record that says where the bytes are is missing or invalid.
	ErrQuarantined = source.ErrQuarantined
)

// link is one name of a file: the directory and the name as the broker sees it.
type link struct {
	dir  handle.Handle
	name string
}

// A File is the bytes of one inode of the source. There is one for each regular
// file that the kernel knows or the catalog needs, whatever its names; all methods
// may be called in parallel.
type File struct {
	v      *Volume
	handle handle.Handle

	// There may be millions of files, most of them remote segments that nobody uses. What few of them need is in fileUse and fileTransfer:
	// TestFileSize holds the size.

	refs int32 // references of fs. Guarded by v.mu
	// mutating counts mutations whose change of the bytes may still be to come.
	mutating atomic.Int32
	opens    atomic.Int32 // open handles of the broker
	writers  atomic.Int32 // those of them that may write
	// changes counts the mutations of the bytes; an upload is of one value of it.
	changes atomic.Int64
	use     atomic.Pointer[fileUse] // nil: nothing of it is known; see used

	// dirty: written through the mount since the last fsync, close or last release for
	// writing.
	dirty atomic.Bool

	catalogued bool // the catalog needs the file: a segment, or a name of it has a marker. Guarded by v.mu

	state State // changed only by setState; guarded by mu, and so is what follows
	// mu is held shared by each mutation and each local READ, and exclusively by
	// the steps that change where the bytes are and by changes of the file's names.
	mu            sync.RWMutex
	rec           marker.Record // valid unless state is Local or Quarantined
	links         []link        // known names, in no order
	transferState *fileTransfer // nil: nothing of it is known; see moving and transfer
}

func newFile(v *Volume, h handle.Handle) *File { return &File{v: v, handle: h} }

// fileUse is what is known of a file that somebody has read, changed, synced or measured.
type fileUse struct {
	synced atomic.Int64 // the tick of the last fsync that succeeded
	flush  flushBackoff

	// reopened: dirty may be what nobody knows better, and the broker syncs no more.
	reopened atomic.Bool
	// hasNonSegmentName: it has names that are no segment's, and each is that of a marker below; see
	// Volume.hasMarker.
	hasNonSegmentName atomic.Bool

	// retained is the file's name below .tierfs/unlinked: see retain.
	retained atomic.Pointer[string]

	cold coldread.Segment // what the policy for cold reads knows of it
	// archived is what an eviction found of the object; nil: that it can be read.
	archived atomic.Pointer[archivedObject]
	// rehydrateRequested is when BringBack was last asked for the file, in Unix nanoseconds; 0: never.
	rehydrateRequested atomic.Int64
	// object is what reads of the remote segment were about last.
	object atomic.Pointer[remoteObject]
	// suspectIndex is the upload whose index is not read from the file beside it any
	// more; 0: none.
	suspectIndex atomic.Uint64
	// unindexed is the upload that is read without any index; 0: none.
	unindexed atomic.Uint64
	// fallback is the copy that reads use after the marker's upload failed; nil: none did.
	fallback atomic.Pointer[fallback]

	rehydrationSlot atomic.Pointer[chan struct{}]     // cap 1: held while a rehydration runs; see turn
	sizes           atomic.Pointer[usageCache]        // nil: nobody has asked the size
	doneFuncs       atomic.Pointer[mutationDoneFuncs] // nil: nobody has changed the file; see mutationDoneFuncs
}

// ensureUse returns what is known of the file's use. The caller may change it.
func (f *File) ensureUse() *fileUse {
	return loadOrInit(&f.use, func() *fileUse { return new(fileUse) })
}

// fileTransfer is what is known of a file that has a record beside it, or that is quarantined. File.mu guards it.
type fileTransfer struct {
	markerLink   link // Uploaded, Leaving, Filling: the name that N.uploaded stands beside
	needsCompare bool // the pair was found at boot and not compared yet
	// compared is the change counter, plus 1, at the last successful comparison of the
	// file's bytes with its record. 0 means that they were never compared.
	compared         int64
	quarantineReason string       // for Quarantined: what is wrong
	times            fileTimes    // for Filling: the file's own, which the fill moves below
	rehydration      *rehydration // the rehydration that may write into the inode; nil: none may
	evicting         bool         // Leaving, and an eviction is about to empty it
}

// transferInfo returns what is known of the file's transfer; zeros if there is none. The caller holds mu.
func (f *File) transferInfo() fileTransfer {
	if f.transferState == nil {
		return fileTransfer{}
	}
	return *f.transferState
}

// ensureTransfer returns the same to be changed. The caller holds mu exclusively.
func (f *File) ensureTransfer() *fileTransfer {
	if f.transferState == nil {
		f.transferState = new(fileTransfer)
	}
	return f.transferState
}

// endTransfer notes that the file is simply local or remote: nothing stands beside it. The caller holds mu exclusively.
func (f *File) endTransfer() { f.transferState = nil }

// isInterrupted reports whether the file stopped between local and remote, with nobody
// at work on it. The caller holds mu.
func (f *File) isInterrupted() bool {
	return f.state == Leaving && !f.transferInfo().evicting || f.state == Filling && f.transferInfo().rehydration == nil
}

// needsCompare reports whether the file and its record were found at boot and are not compared yet.
func (f *File) needsCompare() bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.transferInfo().needsCompare
}

// loadOrInit returns what a pointer points to, which the first caller makes.
func loadOrInit[T any](p *atomic.Pointer[T], make func() *T) *T {
	if have := p.Load(); have != nil {
		return have
	}
	p.CompareAndSwap(nil, make())
	return p.Load()
}

// Handle identifies the file's inode.
func (f *File) Handle() handle.Handle { return f.handle }

// State is where the bytes are now; it may have changed when the caller looks.
func (f *File) State() State {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.state
}

// Record returns the record of the file's object; false when no object has the
// file's bytes.
func (f *File) Record() (marker.Record, bool) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.rec, f.hasMarker()
}

// Changes counts the mutations of the bytes: while it stays the same, so do they.
func (f *File) Changes() int64 { return f.changes.Load() }

// changesIfIdle returns the change counter, and whether no mutation is under way. Only
// then do the bytes that are read from now on include all of these changes.
func (f *File) changesIfIdle() (changes int64, idle bool) {
	changes = f.changes.Load()
	return changes, f.mutating.Load() == 0
}

func (f *File) hasMarker() bool { return hasObject(f.state) }

// Stat reads the attributes of an open descriptor of the file as the broker sees
// them: a remote segment has the size of its bytes, one that is being filled its
// own times. From its upload on a segment has the time of its last write as ctime, as it
// had after that write. Blocks are those below: they tell the truth. The look at the inode
// and the look at where the bytes are are one; no step comes between.
func (f *File) Stat(fd int, st *unix.Stat_t) error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if err := unix.Fstat(fd, st); err != nil {
		return err
	}
	f.adjustStat(st)
	return nil
}

// adjustStat turns the attributes below into the broker's. The caller has held mu since
// before it read them.
func (f *File) adjustStat(st *unix.Stat_t) {
	if f.state == Quarantined && st.Size == 0 {
		st.Size = marker.Size // a read of nothing would succeed, and the kernel does not even ask
	}
	defer f.adjustCtime(st)
	if !f.state.readRemotely() {
		return
	}
	st.Size = f.rec.Size
	if f.state == Filling {
		st.Atim, st.Mtim = f.transferInfo().times[0], f.transferInfo().times[1]
	}
	if len(f.links) == 0 {
		st.Nlink = 0 // the one that is left is its tombstone
	}
}

// adjustCtime is show for the ctime alone. An eviction changes the inode, and a backup would read the
// segment again, from the store. So a segment with a record has the time of its last write.
func (f *File) adjustCtime(st *unix.Stat_t) {
	if f.hasMarker() {
		st.Ctim = st.Mtim
	}
}

// Opened counts a handle of the broker; write: one that may write.
func (f *File) Opened(write bool) {
	f.opens.Add(1)
	if write {
		f.writers.Add(1)
	}
}

// Reopened is Opened for a handle from before a takeover. If it may write, nobody knows
// what the kernel holds of the file since then, or since the last fsync.
func (f *File) Reopened(write bool) {
	f.Opened(write)
	if write {
		f.dirty.Store(true)
		f.ensureUse().reopened.Store(true)
	}
}

// Closed undoes Opened. After the last close for writing the file counts as
// clean: the kernel has flushed what it held.
func (f *File) Closed(write bool) {
	if write && f.writers.Add(-1) == 0 {
		f.markClean()
	}
	if f.opens.Add(-1) == 0 {
		f.v.unlinked.unretain(f)
		f.v.deletions.Wake()
	}
}

// Writable reports whether the broker has a handle that may write, or a mapping made
// with one.
func (f *File) Writable() bool { return f.writers.Load() > 0 }

// Synced tells that a close through the mount succeeded: the kernel has handed on all
// that it held of the file at that time. It may have taken more meanwhile, so that a
// close by one of several who write says less than an fsync: see Syncing.
func (f *File) Synced() { f.markClean() }

func (f *File) markClean() {
	if f.dirty.Swap(false) {
		f.v.fileChanged(f)
	}
}

// Release gives back the reference that Lookup, Create, Link or FileOf took.
func (f *File) Release() {
	v := f.v
	v.mu.Lock()
	defer v.mu.Unlock()
	f.refs--
	v.dropIfUnused(f)
}

// open opens the inode below.
func (f *File) open(flags int) (int, error) {
	return f.handle.Open(f.v.root, flags|unix.O_CLOEXEC|unix.O_NOFOLLOW)
}

// primaryLink is the name that the files beside a segment are looked for at: one that
// agrees with the record, or else any. The caller holds mu.
func (f *File) primaryLink() (link, bool) {
	for _, l := range f.links {
		if start, _, ok := segment.ParseStem(l.name); ok && start == f.rec.Start {
			return l, true
		}
	}
	if len(f.links) == 0 {
		return link{}, false
	}
	return f.links[0], true
}

func (f *File) addLink(l link) {
	if !slices.Contains(f.links, l) {
		f.links = append(f.links, l)
	}
}

func (f *File) removeLink(l link) {
	f.links = slices.DeleteFunc(f.links, func(have link) bool { return have == l })
}

// moveLink gives a name another place; the record is moved by the caller.
func (f *File) moveLink(old, new link) {
	f.removeLink(old)
	f.addLink(new)
	if f.transferInfo().markerLink == old {
		f.ensureTransfer().markerLink = new
	}
}
