package fs

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"

	"github.com/tierfs/tierfs/fs/fusedev"
	"github.com/tierfs/tierfs/fs/session"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/pagedrop"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/seed"
	"github.com/tierfs/tierfs/metrics"
)

// fileSystem handles the kernel's requests. Its methods run concurrently. The kernel holds a
// directory's lock while it creates, removes or renames an entry in that directory. fileSystem does
// not embed go-fuse's default implementation, because that returns ENOSYS.
type fileSystem struct {
	root         int    // descriptor of the backing directory
	rootDev      uint64 // device of the backing directory
	holes        bool   // the backing file system reports holes reliably
	volume       *volume.Volume
	sessionTable *session.Table // inodes and open files, for the next daemon

	// These parts own their state, and do not refer to the fileSystem.
	conn      *connection
	inodes    *inodeTable
	handles   *handleTable
	writeback *writebackCache
	remote    *remoteWrites
	replays   *replays
	switcher  *switcher
	notify    *notifier // nil until serving starts

	backingPages *pagedrop.Dropper
	ctimes       *pendingCtimes
	leases       attrLeases
	aborts       coldread.Aborts
	direct       directLoad
	seeder       seed.Automatic // may be nil
	loans        *fusedev.Loans // of the device; nil without one

	metrics    *metrics.Fuse
	log        *slog.Logger
	failureLog *rate.Sometimes
	damageLog  *rate.Sometimes // rate-limits logs about damaged objects, which consumers retry forever
	// fdLimitLog rate-limits the log lines about running out of descriptors.
	fdLimitLog   *rate.Sometimes
	waitingLog   *rate.Sometimes // selects the errors of the reads that wait instead of failing
	cold         *coldLog
	readFailures readFailures

	rootMu   sync.Mutex
	rootAttr RootAttr // guarded by rootMu
	setRoot  func(RootAttr) error

	// These fields are set before serving starts.
	acls       bool // the kernel enforces ACLs, and sends umasks instead of applying them
	xattrFlags bool // a SETXATTR says whether the set-group-id bit must be cleared
}

var _ fuse.RawFileSystem = (*fileSystem)(nil)

func newFileSystem(ctx context.Context, opt Options) (*fileSystem, error) {
	root, st, err := rootOf(opt.Root)
	if err != nil {
		return nil, err
	}

	conn := &connection{base: ctx, fuseFD: -1}
	inodes := newInodeTable(volume.Dir{FD: opt.Root, Handle: root}, opt.Table, opt.Keeper, opt.Log)
	handles := newHandleTable(inodes, opt.Table, opt.Log)
	f := &fileSystem{
		root:         opt.Root,
		rootDev:      st.Dev,
		holes:        reportsHoles(opt.Root),
		volume:       opt.Volume,
		sessionTable: opt.Table,
		inodes:       inodes,
		handles:      handles,
		backingPages: newDropper(opt),
		conn:         conn,
		log:          opt.Log,
		failureLog:   &rate.Sometimes{First: 10, Interval: time.Second},
		damageLog:    &rate.Sometimes{Interval: time.Minute},
		fdLimitLog:   &rate.Sometimes{Interval: time.Minute},
		waitingLog:   &rate.Sometimes{Interval: 100 * time.Millisecond},
		cold:         &coldLog{log: opt.Log, nameOf: handles.nameOf},
		ctimes:       newPendingCtimes(),
		seeder:       opt.Seeder,
		metrics:      opt.Metrics,
		rootAttr:     opt.RootAttr,
		setRoot:      opt.SetRootAttr,

		writeback: &writebackCache{
			conn: conn, handles: handles, reserve: opt.Volume.Disk.Reserve, startups: opt.Volume.Startups, guard: opt.Guard,
		},
		switcher: &switcher{
			setDirect: opt.SetDirect, volume: opt.Volume, handles: handles, wake: make(chan struct{}, 1), pending: map[*node]time.Time{},
		},
		remote: &remoteWrites{conn: conn, cold: opt.Volume.Cold, writebackTimeout: cmp.Or(opt.writebackTimeout, writebackTimeout)},
		replays: &replays{
			inodes: inodes, handles: handles, sessionTable: opt.Table, names: opt.Volume.Namespace, disk: opt.Volume.Disk,
		},
	}
	f.remote.noteBlocked = f.noteBlockedChange
	return f, nil
}

// newDropper allows the backing files a quarter of the page cache.
func newDropper(opt Options) *pagedrop.Dropper {
	return pagedrop.New(pagedrop.Options{
		Root: opt.Root, Budget: func() int64 { return opt.PageCache() / 4 }, KeepWrites: opt.KeepWrites,
		WroteBack: opt.Volume.Pacer.WroteBack, Consume: opt.Volume.Transfers.HashWritten,
	})
}

// String returns the name of the file system, for go-fuse's messages.
func (f *fileSystem) String() string { return fsType }

// SetDebug does nothing.
func (f *fileSystem) SetDebug(bool) {}

// Init does nothing, because the device handles the INIT request.
func (f *fileSystem) Init(*fuse.Server) {}

// OnUnmount releases all handles and nodes after the last request. The kernel sends no FORGET for
// the inodes that it still knew at the unmount.
func (f *fileSystem) OnUnmount() {
	f.handles.clear()
	f.inodes.clear()
}

// abandon closes this process's descriptors, and leaves the mount, the session table and the
// supervisor's descriptors to the next daemon. All handlers must have returned. The volume still
// counts all files as open, as it would if the process had died.
func (f *fileSystem) abandon() {
	f.handles.abandon()
	f.inodes.abandon()
}

// recordRequest records a request and its duration in the metrics. Handlers defer it with their
// start time.
func (f *fileSystem) recordRequest(op metrics.FuseOp, began time.Time) {
	f.metrics.Request(op, time.Since(began))
}

// node returns the node of a request, or nil if there is none or awaitState fails.
func (f *fileSystem) node(id uint64) *node {
	n := f.inodes.get(id)
	if n == nil || !f.awaitState(n) {
		return nil
	}
	return n
}

// awaitState waits until the volume knows where the data of a node is, which it may not just after
// a takeover. It returns false if the server is stopping, or if the scan is failing, which logs why.
func (f *fileSystem) awaitState(n *node) bool {
	return n.file == nil || f.volume.Namespace.AwaitState(f.conn.base, n.file) == nil
}

// directory returns the directory with the given number, and a descriptor that the caller must
// release.
func (f *fileSystem) directory(id uint64) (*node, volume.Dir, borrowed, fuse.Status) {
	n := f.inodes.get(id)
	if n == nil {
		return nil, volume.Dir{}, borrowed{}, fuse.Status(unix.ESTALE)
	}
	if !n.isDir() {
		return nil, volume.Dir{}, borrowed{}, fuse.ENOTDIR
	}
	l, err := f.handles.descriptor(n, unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return nil, volume.Dir{}, borrowed{}, f.status("open directory", n, err)
	}
	return n, volume.Dir{FD: l.fd, Handle: n.handle()}, l, fuse.OK
}

// fileChanged is called after the volume has evicted, rehydrated or otherwise changed an inode.
func (f *fileSystem) fileChanged(h linux.Handle) {
	if n := f.inodes.find(h); n != nil {
		f.refreshAttributes(n)
		f.handles.adjustDescriptors(n)
		f.switcher.check(n)
	}
}

// handle returns the open handle of a request, with a descriptor. The caller must call put.
func (f *fileSystem) handle(id uint64) (*openFile, fuse.Status) {
	o := f.handles.get(id)
	if o == nil {
		return nil, fuse.EBADF
	}
	if !f.awaitState(o.node) {
		return nil, fuse.EIO
	}
	return o, f.status("reopen", o.node, f.handles.acquire(o))
}

// fileHandle returns the open handle of a request that is only valid for regular files. The handle
// may have no descriptor.
func (f *fileSystem) fileHandle(id uint64) (*openFile, fuse.Status) {
	o := f.handles.get(id)
	if o == nil || o.node.file == nil {
		return nil, fuse.EBADF
	}
	if !f.awaitState(o.node) {
		return nil, fuse.EIO
	}
	return o, fuse.OK
}

// writeHandle is fileHandle with a descriptor. The caller must call endWrite.
func (f *fileSystem) writeHandle(id uint64) (*openFile, fuse.Status) {
	o, code := f.fileHandle(id)
	if !code.Ok() {
		return nil, code
	}
	return o, f.status("reopen", o.node, f.handles.acquire(o))
}
