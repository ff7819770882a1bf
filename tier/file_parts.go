package tier

import (
	"sync/atomic"

	"github.com/tierfs/tierfs/internal/coldread"
)

// fileUse is what is known of a file that somebody has read, changed, synced or measured.
type fileUse struct {
	synced atomic.Int64 // the tick of the last fsync that succeeded
	flush  flushPause

	// retained is the file's name below .tierfs/unlinked: see retain.
	retained atomic.Pointer[string]

	cold coldread.Segment // what the policy for cold reads knows of it
	// archived is what an eviction found of the object; nil: that it can be read.
	archived atomic.Pointer[archivedObject]
	// recalled is when BringBack was last asked for the file, in Unix nanoseconds; 0: never.
	recalled atomic.Int64
	// object is what reads of the remote segment were about last.
	object atomic.Pointer[remoteObject]
	// distrusted is the upload whose index is not read from the file beside it any
	// more; 0: none.
	distrusted atomic.Uint64

	filling atomic.Pointer[chan struct{}] // cap 1: held while a rehydration runs; see turn
	sizes   atomic.Pointer[sizeMemo]      // nil: nobody has asked the size
	ends    atomic.Pointer[mutationEnds]  // nil: nobody has changed the file; see mutationEnds
}

// used returns what is known of the file's use. The caller may change it.
func (f *File) used() *fileUse { return once(&f.use, func() *fileUse { return new(fileUse) }) }

// fileTransfer is what is known of a file that has a record beside it, or that is quarantined. File.mu guards it.
type fileTransfer struct {
	home  link // Uploaded, Leaving, Filling: the name that N.uploaded stands beside
	found bool // the pair was found at boot and not compared yet
	// compared is the change counter, plus 1, at the last successful comparison of the
	// file's bytes with its record. 0 means that they were never compared.
	compared int64
	why      string // for Quarantined: what is wrong
	times    times  // for Filling: the file's own, which the fill moves below
	fill     *fill  // the rehydration that may write into the inode; nil: none may
	evicting bool   // Leaving, and an eviction is about to empty it
}

// moving returns what is known of the file's transfer; zeros if there is none. The caller holds mu.
func (f *File) moving() fileTransfer {
	if f.moved == nil {
		return fileTransfer{}
	}
	return *f.moved
}

// transfer returns the same to be changed. The caller holds mu exclusively.
func (f *File) transfer() *fileTransfer {
	if f.moved == nil {
		f.moved = new(fileTransfer)
	}
	return f.moved
}

// endTransfer notes that the file is simply local or remote: nothing stands beside it. The caller holds mu exclusively.
func (f *File) endTransfer() { f.moved = nil }
