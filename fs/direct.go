package fs

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/coldread"
)

// With CAP_ASYNC_DIO, the kernel sends all O_DIRECT reads and writes that a program has queued at
// once, including all pieces of one large call. Each request takes up to 1 MiB of the daemon's
// memory, and one of the kernel's maxBackground slots, which write-back needs too. The READs of
// remote files therefore count towards a [coldread.Backlog], even while they wait here.
const (
	// maxDirectRequests is the number of direct READs per handle that may run concurrently, and the
	// number of direct WRITEs per mount that may wait for the disk.
	maxDirectRequests = 32
	// backlogPoll is how often a queued READ checks whether it is beyond the backlog's limit.
	backlogPoll = time.Second
)

// isDirect reports whether the open(2) flags include O_DIRECT.
func isDirect(flags uint32) bool { return flags&unix.O_DIRECT != 0 }

// directLoad counts the direct requests of a mount.
type directLoad struct {
	// writes counts the WRITEs that are writing to the backing file or waiting to do so, on a
	// goroutine that reads the next request afterwards.
	writes atomic.Int32
}

// writesSaturated reports whether further requests must stay queued in the kernel until a direct
// WRITE has finished.
func (l *directLoad) writesSaturated() bool { return l.writes.Load() >= maxDirectRequests }

// directReads limits the concurrency of a handle's direct READs.
type directReads struct {
	once    sync.Once
	running chan struct{} // semaphore, created by once
	failed  atomic.Uint32 // the number of READs that have failed
}

// readDirect waits for a slot and then executes an O_DIRECT READ. If another READ of the handle
// fails during the wait, this READ fails too. Otherwise one large call would wait for an
// unreachable store many times in a row.
func (f *fileSystem) readDirect(cancel <-chan struct{}, in *fuse.ReadIn, o *openFile, buf []byte) (_ fuse.ReadResult, code fuse.Status) {
	d := &o.readState().direct
	failed := d.failed.Load()
	if d.tryAcquire() {
		defer func() { d.release(code) }()
		return f.read(cancel, in, o, buf)
	}

	if !needsRehydration(o.node.file.State()) {
		d.running <- struct{}{}
	} else if err := d.acquire(f.volume.Cold.Backlog); err != nil {
		return nil, f.coldStatus(coldRead{o.node, int64(in.Offset), len(buf)}, err)
	}
	defer func() { d.release(code) }()

	if d.failed.Load() != failed {
		return nil, fuse.EIO
	}
	return f.read(cancel, in, o, buf)
}

// tryAcquire takes a slot if one is free.
func (d *directReads) tryAcquire() bool {
	d.once.Do(func() { d.running = make(chan struct{}, maxDirectRequests) })
	select {
	case d.running <- struct{}{}:
		return true
	default:
		return false
	}
}

// acquire waits for a slot after tryAcquire has failed. It returns an error if the READ is beyond the
// backlog's limit while the store is silent.
func (d *directReads) acquire(backlog *coldread.Backlog) error {
	place := backlog.Join()
	defer place.Leave()
	poll := time.NewTicker(backlogPoll)
	defer poll.Stop()

	for !place.IsExcess() {
		select {
		case d.running <- struct{}{}:
			return nil
		case <-poll.C:
		}
	}
	return coldread.ErrBacklog
}

// release frees the slot of a READ that has finished with the given status.
func (d *directReads) release(code fuse.Status) {
	if !code.Ok() {
		d.failed.Add(1)
	}
	<-d.running
}
