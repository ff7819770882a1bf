package fs

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/fusedev"
	"github.com/tierfs/tierfs/fs/session"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/seed"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/metrics/alert"
)

// RootAttr contains the mode and owner of the mount's root as the broker sees them. The backing
// directory itself is accessible only to root.
type RootAttr struct {
	Mode     uint32 // permission bits
	UID, GID uint32
}

// A Keeper stores named descriptors so that they outlive the daemon. Put replaces any descriptor
// with the same name. Drop succeeds for an unknown name. Take returns a duplicate.
type Keeper interface {
	Put(name string, fd int) error
	Drop(name string) error
	Take(name string) (fd int, ok bool)
	Names() []string
}

// Options are the options of [Mount] and [TakeOver]. A function, pointer or interface is required unless
// its comment says that it may be nil.
type Options struct {
	// Root is a descriptor of the backing directory. It must not use O_PATH, and must be opened
	// before the mount covers the directory. The caller closes it after the server has stopped.
	Root   int
	Volume *volume.Volume
	// Mountpoint is an existing directory. It may be the backing directory itself.
	Mountpoint string
	// FsName is the mount's source field in /proc/self/mountinfo. Commands use it to find the
	// daemon.
	FsName string
	// ReadAhead is the kernel's read-ahead in bytes. 0 keeps the kernel's default. A takeover keeps
	// the value that an earlier daemon has set.
	ReadAhead int64

	RootAttr RootAttr
	// SetRootAttr durably stores new attributes of the root.
	SetRootAttr func(RootAttr) error

	// Writeback requests the kernel's write-back cache. [Server.Writeback] reports whether it was
	// enabled.
	Writeback bool
	// Guard protects some files from the write-back cache. It may be nil.
	Guard Guard
	// MaxDirty limits the mount's dirty pages, in bytes. 0 keeps the kernel's default limit.
	MaxDirty int64
	// DirtyRoom returns how many bytes of dirty pages currently fit in memory. That can be less
	// than MaxDirty. It is called once a second.
	DirtyRoom func() int64
	// DirtyRoomChanged makes the server call DirtyRoom immediately. It may be nil.
	DirtyRoomChanged <-chan struct{}
	// MaxRaisedDirty returns the bytes up to which the mount may raise MaxDirty, given a thread of the
	// broker or 0. It may be nil, and the limit then never rises.
	MaxRaisedDirty func(writer uint32) int64
	// PageCache returns the bytes of memory that the page cache can use.
	PageCache func() int64
	// KeepWrites is how long the backup needs the broker's writes in the page cache.
	KeepWrites time.Duration
	// LowMemory makes reads that wait for the store use less memory, at the cost of CPU time.
	LowMemory bool
	// SetDirect is like pagecache.Flusher.SetDirect. It may be nil, and Kafka then reads evicted segments
	// through the page cache.
	SetDirect func(ctx context.Context, pid int, direct map[uint64]bool) (missing []uint64, err error)
	// Seeder is told about the broker's new directories. It may be nil.
	Seeder seed.Automatic

	// Table is the session table, in which the next daemon finds the inodes and open files. The
	// caller closes it.
	Table *session.Table
	// Keeper stores descriptors for the next daemon. The unanswered requests are stored under the
	// name "requests", and unlinked inodes under names that begin with "unlinked.".
	Keeper Keeper
	// Alive acquires and releases the program's locks on which any request may wait: see
	// [Server.Alive].
	Alive func()
	// Fuse is the descriptor of /dev/fuse. Only TakeOver uses it. The server closes it when it
	// stops.
	Fuse int
	// Crash is the Go runtime's output from when the previous daemon crashed, or got a SIGABRT
	// because it hung: see [debug.SetCrashOutput]. It is empty if that daemon was killed. With
	// GODEBUG=tracebacklabels=1, the output identifies the poison request. Only TakeOver uses it.
	Crash string

	// Opened is called with the descriptor of /dev/fuse before anything is mounted. The mount stays
	// alive for as long as a duplicate of the descriptor is open. The server closes the original.
	Opened func(fuse int) error

	Log     *slog.Logger
	Metrics *metrics.Fuse // may be nil

	resend           bool                   // the mount negotiated the resending of requests, which is unused
	noACLs           bool                   // the mount did not negotiate ACLs
	noIDMap          bool                   // the mount did not negotiate idmapped mounts
	noAsyncDirect    bool                   // the mount did not negotiate concurrent direct I/O
	writebackTimeout time.Duration          // for tests; 0 means the constant writebackTimeout
	beforeReply      func(operation uint32) // for tests: called before a reply is written

	receive func(fd int, p []byte) (int, error) // for tests: replaces read(2) on the device
}

// A Server serves one mount.
type Server struct {
	mountpoint string // without symbolic links
	name       string // device as in /proc/self/mountinfo
	fsName     string // Options.FsName
	features   uint64 // negotiated with the kernel
	fs         *fileSystem
	stop       context.CancelFunc // cancels the contexts of all requests
	device     *fusedev.Device
	log        *slog.Logger
	lowMemory  bool // Options.LowMemory
	volume     *volume.Volume
	limit      dirtyLimit
	raiser     limitRaiser   // replaces limit.maxBytes once the mount is serving
	onAlive    func()        // Options.Alive
	tuned      chan struct{} // closed when limit is set
	// abandoned is closed when all handlers have returned and the mount is left to the next daemon.
	abandoned chan struct{}
	done      chan struct{} // closed when all goroutines of the server have ended
}

// Mount mounts the volume, and returns once the mount is serving requests. Requests inherit the
// values of ctx, but canceling ctx does not end the mount: see [Server.Unmount].
func Mount(ctx context.Context, opt Options) (*Server, error) {
	s, err := newServer(ctx, &opt)
	if err != nil {
		return nil, err
	}
	fd, err := mountFuse(opt)
	if err != nil {
		s.stop()
		return nil, err
	}
	err = s.prepare(fd, opt, session.NewRequests)
	if err == nil {
		err = s.startSession(opt)
	}
	if err != nil {
		_ = unix.Unmount(opt.Mountpoint, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
		s.device.Close()
		_ = unix.Close(fd)
		s.stop()
		return nil, fmt.Errorf("start the FUSE session on %s: %w", opt.Mountpoint, err)
	}
	s.serve()
	s.device.Start()
	s.tune(opt)
	return s, nil
}

func newServer(ctx context.Context, opt *Options) (*Server, error) {
	point, err := mountinfo.Clean(opt.Mountpoint)
	if err != nil {
		return nil, err
	}
	opt.Mountpoint = point
	base, stop := context.WithCancel(context.WithoutCancel(ctx))
	f, err := newFileSystem(base, *opt)
	if err != nil {
		stop()
		return nil, err
	}
	return &Server{
		mountpoint: point, fs: f, stop: stop, volume: opt.Volume, onAlive: opt.Alive,
		log: opt.Log, lowMemory: opt.LowMemory,
		raiser: newLimitRaiser(opt.Volume, &f.writeback.activity, opt.MaxDirty, opt.MaxRaisedDirty),
		tuned:  make(chan struct{}), abandoned: make(chan struct{}), done: make(chan struct{}),
	}, nil
}

// prepare creates the device for a descriptor of /dev/fuse. It calls requests to obtain the request
// slots.
func (s *Server) prepare(fd int, opt Options, requests func(lock func([]byte)) (*session.Requests, error)) error {
	s.device = fusedev.New(fd, fusedev.Options{
		Protocol:    fuse.NewProtocolServer(umaskFS{s.fs}, mountOptions(opt)),
		Log:         opt.Log,
		LowMemory:   opt.LowMemory,
		Crash:       opt.Crash,
		OnEnd:       s.stop,
		Saturated:   s.fs.direct.writesSaturated,
		Receive:     opt.receive,
		BeforeReply: opt.beforeReply,
	})
	s.fs.conn.fuseFD = fd
	s.fs.loans = s.device.Loans()
	return s.device.OpenSlots(requests)
}

// startSession handles the kernel's INIT request.
func (s *Server) startSession(opt Options) error {
	return s.device.HandleInit(func(request, reply []byte) error {
		s.features = fusedev.Negotiated(reply)
		if missing := wantedFlags &^ fusedev.Offered(request); missing != 0 {
			opt.Log.Warn("the kernel lacks some FUSE features; the mount works, but is slower", "missing", fmt.Sprintf("%#x", missing))
		}
		// Once the supervisor has the request slots, the mount can be taken over at any time.
		return errors.Join(opt.Table.SetInit(request, reply), opt.Keeper.Put(requestsName, s.device.SlotsFD()))
	})
}

// serve starts the goroutines that run for the lifetime of the mount, except for the request
// readers.
func (s *Server) serve() {
	f := s.fs
	f.notify = newNotifier(f.inodes, s.device)
	s.volume.Table.OnChange(f.fileChanged)
	s.volume.Tracker.OnNames(f.notify.namesChanged)
	s.volume.Transfers.OnEvicting(f.notify.dropAttributes)
	f.acls = s.features&fuse.CAP_POSIX_ACL != 0
	f.xattrFlags = s.features&fuse.CAP_SETXATTR_EXT != 0
	f.writeback.start(s.Writeback(), f.notify)
	f.aborts.Resume(f.conn.base, f.sessionTable)
	go f.notify.run()
	go s.finish()
}

// finish runs the server's background goroutines, and releases everything when the device has ended.
func (s *Server) finish() {
	defer close(s.done)
	var background sync.WaitGroup
	background.Go(func() {
		s.fs.inodes.probeInexact(s.device.Ended(), func(node uint64) fuse.Status {
			return s.device.InodeNotify(node, attrsOnly, 0)
		})
	})
	background.Go(func() { s.maintainLimit(time.Tick(limitPoll)) })
	background.Go(s.resizeQueue)
	background.Go(func() { s.fs.switcher.run(s.fs.conn.base) })
	background.Go(s.refreshAfterTakeover)
	if s.fs.sessionTable.Takeovers() > 0 {
		background.Go(s.fs.finishRebuild)
	}
	background.Go(func() { s.fs.backingPages.Run(s.device.Ended()) })
	background.Go(func() { s.fs.ctimes.watch(s.device.Ended(), s.fs.refreshNames) })
	<-s.device.Ended()
	s.fs.remote.close()
	s.volume.Table.OnChange(nil)
	if s.device.IsSilent() {
		s.fs.abandon()
		close(s.abandoned)
	}
	background.Wait()
	s.fs.aborts.Wait()
	s.fs.notify.stop()
	s.device.Close()
	if !s.device.IsSilent() {
		_ = unix.Close(s.device.FD())
		s.fs.OnUnmount()
		_ = s.fs.inodes.keeper.Drop(requestsName) // an error means that the supervisor is gone
	}
}

// tune sets the read-ahead and the dirty page limit, which are configured in /sys/class/bdi and not
// through the FUSE protocol.
func (s *Server) tune(opt Options) {
	defer close(s.tuned)
	s.fsName = opt.FsName
	own, err := ownMount(s.mountpoint, opt.FsName)
	if err == nil {
		s.name = own.Device
		if err := opt.Table.SetMount(own.Device, opt.FsName); err != nil {
			opt.Log.Error("cannot record the mount in the session table; the next daemon will not find the mount", "err", err, alert.Event())
		}
		if s.Writeback() {
			s.limit = dirtyLimit{own.Device, s.raiser.limit, opt.DirtyRoom, opt.DirtyRoomChanged}
			switch err := s.limit.set(); {
			case errors.Is(err, errNoMinimum):
				opt.Log.Warn("cannot set the mount's minimum share of dirty pages; appends may be slower", "err", err)
			case err != nil:
				opt.Log.Error("cannot limit the mount's dirty pages; the kernel's default limit applies and may exceed the disk reserve", "err", err)
			}
		}
		err = linux.SetReadAhead(own.Device, opt.ReadAhead)
	}
	if err != nil {
		opt.Log.Warn("cannot set the read-ahead size; the kernel's default applies, so cold sequential reads are slower", "err", err)
	}
}

// maintainLimit sets the dirty page limit again whenever it has changed or drifted.
func (s *Server) maintainLimit(tick <-chan time.Time) {
	select {
	case <-s.tuned:
	case <-s.device.Ended():
		return
	}
	for failed := false; ; {
		select {
		case <-tick:
		case <-s.limit.changed:
		case <-s.device.Ended():
			return
		}
		limit := s.limit
		if next := s.raiser.next(limit.device, !failed); limit.maxBytes > 0 {
			limit.maxBytes = next
		}
		err := limit.refresh()
		logged := failed
		if failed = err != nil && !errors.Is(err, errNoMinimum); failed && !logged { // errNoMinimum was logged by tune
			s.log.Warn("cannot update the mount's dirty page limit", "err", err)
		}
	}
}

// Writeback reports whether the kernel's write-back cache is enabled. If it is, the kernel owns the
// sizes and timestamps of files.
func (s *Server) Writeback() bool { return s.features&fuse.CAP_WRITEBACK_CACHE != 0 }

// Lockable reports whether the request buffers can be locked in memory. If they cannot, a crash may
// fail a request and thereby lose dirty pages, so Writeback should not be used.
func Lockable() bool { return linux.ProbeLock(fusedev.ProbeBytes) == nil }

// Failed returns a channel that is closed when the server can no longer read requests although the
// mount still exists. Err returns the reason. The server then sends no more replies, not even to
// requests that it has already read, and leaves them to the next daemon. Done may take a long time in
// that case, so the caller should exit the process.
func (s *Server) Failed() <-chan struct{} { return s.device.Broken() }

// Err returns the error that closed the Failed channel. It returns nil while the server is serving,
// and after an unmount.
func (s *Server) Err() error { return s.device.Err() }

// Device returns the mount's device as in /proc/self/mountinfo, such as "0:57". It is "" if the
// mount was not found there.
func (s *Server) Device() string { return s.name }

// Wait blocks until the file system has been unmounted, by any process, and all goroutines of the
// server have exited.
func (s *Server) Wait() { <-s.done }

// Done returns a channel that is closed when Wait would return.
func (s *Server) Done() <-chan struct{} { return s.done }

// rootOf validates the backing directory's descriptor, and returns the directory's file handle and
// attributes.
func rootOf(fd int) (linux.Handle, unix.Stat_t, error) {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return linux.Handle{}, st, fmt.Errorf("stat the backing directory: %w", err)
	}
	if st.Mode&unix.S_IFMT != unix.S_IFDIR {
		return linux.Handle{}, st, errors.New("the backing path is not a directory")
	}
	h, err := linux.HandleAt(fd, "")
	if err != nil {
		return linux.Handle{}, st, fmt.Errorf("the backing file system does not support file handles: %w", err)
	}
	probe, err := h.Open(fd, unix.O_PATH)
	if err != nil {
		return linux.Handle{}, st, fmt.Errorf("open the backing directory by its file handle: %w", err)
	}
	_ = unix.Close(probe)
	return h, st, nil
}
