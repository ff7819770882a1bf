package fs

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// With CAP_ASYNC_DIO, the kernel sends all O_DIRECT reads and writes that a program has queued at
// once, including all pieces of one large call. Each request takes up to 1 MiB of the daemon's
// memory, and one of the kernel's maxBackground slots, which write-back needs too. These constants
// therefore limit direct requests.
const (
	// maxDirectRequests is the number of direct READs per handle that may run concurrently, and the
	// number of direct WRITEs per mount that may wait for the disk.
	maxDirectRequests = 32
	// maxDirectColdReads is the number of direct READs per mount that may wait for the store
	// concurrently.
	maxDirectColdReads = maxBackground / 4
	// maxDirectQueued is the number of direct READs per mount that may stay queued while no READ
	// succeeds.
	maxDirectQueued = maxBackground / 2
	// directQueueTimeout is how long the READs beyond maxDirectQueued wait without progress before
	// they fail.
	directQueueTimeout = time.Second
)

// isDirect reports whether the open(2) flags include O_DIRECT.
func isDirect(flags uint32) bool { return flags&unix.O_DIRECT != 0 }

// directLoad counts the direct requests of a mount.
type directLoad struct {
	cold        directReads  // READs of remote files
	queuedReads atomic.Int32 // READs that wait for a slot
	// writes counts the WRITEs that are writing to the backing file or waiting to do so, on a
	// goroutine that reads the next request afterwards.
	writes atomic.Int32
}

// writesSaturated reports whether further requests must stay queued in the kernel until a direct
// WRITE has finished.
func (l *directLoad) writesSaturated() bool { return l.writes.Load() >= maxDirectRequests }

// directReads limits the concurrency of direct READs.
type directReads struct {
	once           sync.Once
	running        chan struct{} // semaphore, created by once
	served, failed atomic.Uint32 // numbers of finished READs
}

// readDirect waits for a slot and then executes an O_DIRECT READ. If another READ of the handle
// fails during the wait, this READ fails too. Otherwise one large call would wait for an
// unreachable store many times in a row.
func (f *fileSystem) readDirect(cancel <-chan struct{}, in *fuse.ReadIn, o *openFile, buf []byte) (_ fuse.ReadResult, code fuse.Status) {
	d := &o.direct
	failed := d.failed.Load()
	waited, ok := d.acquire(&f.direct, maxDirectRequests)
	if !ok {
		return nil, fuse.EIO
	}
	defer func() { d.release(code) }()
	if waited && d.failed.Load() != failed {
		return nil, fuse.EIO
	}
	if needsRehydration(o.file.State()) {
		if _, ok := f.direct.cold.acquire(&f.direct, maxDirectColdReads); !ok {
			return nil, fuse.EIO
		}
		defer func() { f.direct.cold.release(code) }()
	}
	return f.read(cancel, in, o, buf)
}

// release frees the slot of a READ that has finished with the given status.
func (d *directReads) release(code fuse.Status) {
	if code.Ok() {
		d.served.Add(1)
	} else {
		d.failed.Add(1)
	}
	<-d.running
}

// acquire waits for a slot. slots is the total number of slots. ok is false if the READ must fail
// instead, to free its background slot in the kernel for other requests.
func (d *directReads) acquire(mount *directLoad, slots int) (waited, ok bool) {
	d.once.Do(func() { d.running = make(chan struct{}, slots) })
	select {
	case d.running <- struct{}{}:
		return false, true
	default:
	}
	mount.queuedReads.Add(1)
	defer mount.queuedReads.Add(-1)
	for {
		served := d.served.Load()
		select {
		case d.running <- struct{}{}:
			return true, true
		case <-time.After(directQueueTimeout):
		}
		if d.served.Load() == served && mount.queuedReads.Load() > maxDirectQueued {
			return true, false
		}
	}
}
