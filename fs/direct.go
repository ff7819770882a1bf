package fs

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// The kernel sends all reads and writes with O_DIRECT that a program has queued at once (CAP_ASYNC_DIO), and so all pieces of one large call. Each takes
// up to 1 MiB of memory here, and one of the kernel's maxBackground places, which gathered writes need too. So they have limits.
const (
	// directAtOnce is how many direct READs of one handle are carried out at once, and how many direct WRITEs of the mount may wait for the disk.
	directAtOnce = 32
	// directCold is how many direct READs of the mount wait for the store at once.
	directCold = maxBackground / 4
	// directCrowd is how many direct READs of the mount may go on waiting for their turn while nothing moves.
	directCrowd = maxBackground / 2
	// directPatience is how long the others wait then.
	directPatience = time.Second
)

// isDirect reports whether flags of open(2) have O_DIRECT.
func isDirect(flags uint32) bool { return flags&unix.O_DIRECT != 0 }

// directLoad counts the direct requests of a mount.
type directLoad struct {
	cold        directReads  // those of remote files
	queuedReads atomic.Int32 // wait for their turn
	writes      atomic.Int32 // write below or wait for that, on a goroutine that reads the next request afterwards
}

// enoughWrites reports whether further requests are to stay in the kernel until a direct WRITE is done.
func (l *directLoad) enoughWrites() bool { return l.writes.Load() >= directAtOnce }

// directReads are direct READs that take turns.
type directReads struct {
	once           sync.Once
	running        chan struct{} // made by once; has an element for each that is carried out
	served, failed atomic.Uint32 // count those that have ended
}

// readDirect is read for a READ with O_DIRECT, when it is its turn. It fails with one that it has waited behind: otherwise a large call would wait
// many times for a store that is away.
func (f *fileSystem) readDirect(cancel <-chan struct{}, in *fuse.ReadIn, o *openFile, buf []byte) (_ fuse.ReadResult, code fuse.Status) {
	d := &o.direct
	failed := d.failed.Load()
	waited, ok := d.enter(&f.direct, directAtOnce)
	if !ok {
		return nil, fuse.EIO
	}
	defer func() { d.leave(code) }()
	if waited && d.failed.Load() != failed {
		return nil, fuse.EIO
	}
	if needsRecall(o.file.State()) {
		if _, ok := f.direct.cold.enter(&f.direct, directCold); !ok {
			return nil, fuse.EIO
		}
		defer func() { f.direct.cold.leave(code) }()
	}
	return f.read(cancel, in, o, buf)
}

// leave gives back the place of a READ that is answered with code.
func (d *directReads) leave(code fuse.Status) {
	if code.Ok() {
		d.served.Add(1)
	} else {
		d.failed.Add(1)
	}
	<-d.running
}

// enter waits for one of so many places in running. ok is false if the READ has to give its place in the kernel to others instead.
func (d *directReads) enter(mount *directLoad, places int) (waited, ok bool) {
	d.once.Do(func() { d.running = make(chan struct{}, places) })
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
		case <-time.After(directPatience):
		}
		if d.served.Load() == served && mount.queuedReads.Load() > directCrowd {
			return true, false
		}
	}
}
