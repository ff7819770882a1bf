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

	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/session"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/mountinfo"
	"github.com/tierfs/tierfs/tier"
)

// RootAttr are mode and owner of the mount's root as the broker sees them. The directory below is open to root only.
type RootAttr struct {
	Mode     uint32 // permission bits
	UID, GID uint32
}

// A Keeper keeps descriptors by name that outlive the daemon. Put replaces one of the same name. Drop of an unknown name is no error. Take returns a
// duplicate.
type Keeper interface {
	Put(name string, fd int) error
	Drop(name string) error
	Take(name string) (fd int, ok bool)
	Names() []string
}

// Options are the options of [Mount] and [TakeOver].
type Options struct {
	// Root is a descriptor of the source directory without O_PATH, opened before the mount may cover the source. The caller closes it after the
	// server's end.
	Root   int
	Volume *tier.Volume
	// Mountpoint is an existing directory. It may be the source itself.
	Mountpoint string
	// FsName is the mount's source in /proc/self/mountinfo. Commands find the daemon by it.
	FsName string
	// ReadAhead is the kernel's read-ahead in bytes. 0 keeps the kernel's default.
	ReadAhead int64

	RootAttr RootAttr
	// SetRootAttr stores new attributes of the root durably. Without it chmod and chown of the root fail with EPERM.
	SetRootAttr func(RootAttr) error

	// Writeback asks the kernel to gather writes. [Server.Writeback] tells whether it does.
	Writeback bool
	// MaxDirty is how many gathered bytes the kernel may hold. 0 keeps the kernel's own limit.
	MaxDirty int64
	// DirtyRoom returns for how many gathered bytes there is memory now, if that may be less than MaxDirty. It is called once a second.
	DirtyRoom func() int64
	// DirtyRoomChanged makes the server call DirtyRoom immediately. It may be nil.
	DirtyRoomChanged <-chan struct{}
	// LowMemory makes reads that wait for the store take less memory, and more processor time.
	LowMemory bool
	// Table is where the next daemon finds inodes and open files. The caller closes it. Without it the mount ends with this daemon.
	Table *session.Table
	// Keeper keeps for the next daemon the requests that are not answered, under the name "requests", and the descriptors of inodes without a name,
	// under names that begin with "unlinked.".
	Keeper Keeper
	// Alive takes the locks of the program on which every request may wait, and returns. See [Server.Alive]. nil: there are none.
	Alive func()
	// Fuse is the descriptor of /dev/fuse, only for TakeOver. The server closes it at its end.
	Fuse int
	// Crash is what the Go runtime printed when the last daemon crashed, or got a SIGABRT because it hung, only for TakeOver: see [debug.SetCrashOutput].
	// It is empty if that daemon was killed. With GODEBUG=tracebacklabels=1 it names the request that ended the daemon.
	Crash string
	// Drained means that the last daemon answered every request before it ended. Only the first released version does that, and only where the kernel
	// sends no request again.
	Drained bool
	// NoResend is about mounts whose requests nobody keeps: see released.go.
	NoResend bool

	// Opened is called with the descriptor of /dev/fuse before anything is mounted. The mount lives as long as a duplicate of it. The server closes the
	// descriptor itself.
	Opened func(fuse int) error

	Log     *slog.Logger
	Metrics *metrics.Fuse

	noACLs        bool                   // the mount was made without ACLs
	noIDMap       bool                   // the mount was made by a version that refuses idmapped mounts
	noAsyncDirect bool                   // the mount was made by a version that gets direct reads one after the other
	released      bool                   // set by tests: Mount does as the first released version did
	lateLimit     time.Duration          // set by tests; 0 means the constant lateLimit
	before        func(operation uint32) // set by tests: called before a reply is written

	receive func(fd int, p []byte) (int, error) // set by tests: device.receive
}

// A Server is one mount.
type Server struct {
	mountpoint string // without symbolic links
	name       string // device as in /proc/self/mountinfo
	source     string // Options.FsName
	features   uint64 // negotiated with the kernel
	fs         *fileSystem
	stop       context.CancelFunc // ends the context of all requests
	device     *device
	volume     *tier.Volume
	limit      dirtyLimit
	limitPoll  time.Duration // how often limit is checked
	alive      func()        // Options.Alive; may be nil
	tuned      chan struct{} // closed when limit is set
	// afterReleased means that the mount was taken over from the first released version.
	afterReleased bool
	abandoned     chan struct{} // closed when the mount was left to the next daemon: no handler runs any more
	done          chan struct{} // closed when all goroutines of the server have ended
}

// Mount mounts the volume and serves it. When it returns, requests are answered. Requests get the values of ctx, but its end does not end the mount:
// see [Server.Unmount].
func Mount(ctx context.Context, opt Options) (*Server, error) {
	opt.NoResend = opt.NoResend || opt.keepsRequests()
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
		s.device.close()
		_ = unix.Close(fd)
		s.stop()
		return nil, fmt.Errorf("start the FUSE session on %s: %w", opt.Mountpoint, err)
	}
	s.serve()
	s.device.start()
	s.tune(opt)
	return s, nil
}

func newServer(ctx context.Context, opt *Options) (*Server, error) {
	if opt.Log == nil {
		opt.Log = slog.New(slog.DiscardHandler)
	}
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
	poll := limitPoll
	if opt.DirtyRoom != nil {
		poll = roomPoll
	}
	return &Server{
		mountpoint: point, fs: f, stop: stop, volume: opt.Volume, limitPoll: poll, alive: opt.Alive,
		tuned: make(chan struct{}), abandoned: make(chan struct{}), done: make(chan struct{}),
	}, nil
}

// prepare makes the device for a descriptor of /dev/fuse, with the memory for requests that requests returns.
func (s *Server) prepare(fd int, opt Options, requests func(lock func([]byte)) (*session.Requests, error)) (err error) {
	s.fs.fuseFD = fd
	s.device = newDevice(fd, fuse.NewProtocolServer(masked{s.fs}, mountOptions(opt)), opt.Log, s.stop)
	s.device.beforeReply = opt.before
	if opt.receive != nil {
		s.device.receive = opt.receive
	}
	s.device.buffers.frugal = opt.LowMemory
	s.device.saturated = s.fs.direct.enoughWrites
	s.device.hasSuccessor = !s.fs.private
	s.device.requests, err = requests(s.device.buffers.lock)
	return err
}

// startSession answers the kernel's INIT.
func (s *Server) startSession(opt Options) error {
	return s.device.answerInit(func(request []byte) {
		if opt.Writeback && losesWrites(opt, request) {
			opt.Writeback = false
			s.device.protocol = fuse.NewProtocolServer(masked{s.fs}, mountOptions(opt))
		}
	}, func(request, reply []byte) error {
		s.features = negotiated(reply)
		if missing := wantedFlags &^ offered(request); missing != 0 {
			opt.Log.Warn("the kernel lacks some FUSE features; the mount works, but is slower", "missing", fmt.Sprintf("%#x", missing))
		}
		if opt.Table == nil {
			return nil
		}
		return errors.Join(opt.Table.SetInit(request, reply), s.keepRequests(opt))
	})
}

// serve starts the goroutines that run as long as the mount, but for those that read requests.
func (s *Server) serve() {
	f := s.fs
	f.notify = newNotifier(f.inodes, s.device)
	s.volume.OnChange(f.notify.changed)
	s.volume.OnNames(f.notify.namesChanged)
	s.volume.OnLeave(f.notify.dropAttributes)
	f.writeback = s.Writeback()
	f.acls = s.features&fuse.CAP_POSIX_ACL != 0
	f.xattrFlags = s.features&fuse.CAP_SETXATTR_EXT != 0
	s.volume.OnFull(f.fullChanged)
	f.fullChanged(f.full())
	f.forgetRemote()
	go f.notify.run()
	go s.finish()
}

// finish runs the server's background goroutines, and releases everything when the device has ended.
func (s *Server) finish() {
	defer close(s.done)
	var asking sync.WaitGroup
	asking.Go(func() {
		s.fs.askKernel(s.device.ended, func(node uint64) fuse.Status {
			return s.device.InodeNotify(node, attributes, 0)
		})
	})
	asking.Go(func() { s.keepLimit(time.Tick(s.limitPoll)) })
	asking.Go(s.refreshAfterTakeover)
	asking.Go(func() { s.fs.ctimes.watch(s.device.ended, s.fs.refreshNames) })
	<-s.device.ended
	s.fs.recalls.close()
	s.volume.OnChange(nil)
	if s.device.silent.Load() {
		s.fs.abandon()
		close(s.abandoned)
	}
	asking.Wait()
	s.fs.aborts.Wait()
	s.fs.notify.stop()
	s.device.close()
	if !s.device.silent.Load() {
		_ = unix.Close(s.device.fd)
		s.fs.OnUnmount()
		if s.fs.inodes.keeper != nil {
			_ = s.fs.inodes.keeper.Drop(keptRequests) // an error means that the holder is gone
		}
	}
}

// tune sets the read-ahead and the limit of gathered bytes, which the kernel has in /sys/class/bdi and not in the FUSE protocol.
func (s *Server) tune(opt Options) {
	defer close(s.tuned)
	s.source = opt.FsName
	own, err := ownMount(s.mountpoint, opt.FsName)
	if err == nil {
		s.name = own.Device
		if opt.Table != nil {
			if err := opt.Table.SetMount(own.Device, opt.FsName); err != nil {
				opt.Log.Error("cannot record the mount in the session table; the next daemon will not find the mount", "err", err)
			}
		}
		if s.Writeback() {
			s.limit = dirtyLimit{own.Device, opt.MaxDirty, opt.DirtyRoom, opt.DirtyRoomChanged}
			switch err := s.limit.set(); {
			case errors.Is(err, errNoMinimum):
				opt.Log.Warn("cannot set the mount's minimum share of dirty pages; appends may be slower", "err", err)
			case err != nil:
				opt.Log.Error("cannot limit the mount's dirty pages; the kernel's default limit applies and may exceed the disk reserve", "err", err)
			}
		}
		err = setReadAhead(own.Device, opt.ReadAhead)
	}
	if err != nil {
		opt.Log.Warn("cannot set the read-ahead size; the kernel's default applies, so cold sequential reads are slower", "err", err)
	}
}

// keepLimit sets the limit of gathered bytes again whenever it has moved.
func (s *Server) keepLimit(tick <-chan time.Time) {
	select {
	case <-s.tuned:
	case <-s.device.ended:
		return
	}
	for failed := false; ; {
		select {
		case <-tick:
		case <-s.limit.changed:
		case <-s.device.ended:
			return
		}
		err, logged := s.limit.keep(), failed
		if failed = err != nil && !errors.Is(err, errNoMinimum); failed && !logged { // errNoMinimum was logged by tune
			s.device.log.Warn("cannot update the mount's dirty page limit", "err", err)
		}
	}
}

// Writeback reports whether the kernel gathers writes. Then it owns the sizes and times of files.
func (s *Server) Writeback() bool { return s.features&fuse.CAP_WRITEBACK_CACHE != 0 }

// Lockable reports whether the memory for requests can be locked. If not, a crash may fail a request, and with it lose bytes that the kernel has
// gathered: do not use Writeback then.
func Lockable() bool { return probeLock() == nil }

// Failed is closed when the server can no longer read requests although the mount lives. Err returns the reason. If Options had a Table, the server
// answers nothing from then on, also no request that it has read, and leaves all to the next daemon. Done may take long then: end the process.
func (s *Server) Failed() <-chan struct{} { return s.device.broken }

// Err returns why Failed was closed. It is nil while the server serves, and after an unmount.
func (s *Server) Err() error { return s.device.cause() }

// Device returns the mount's device as in /proc/self/mountinfo, such as "0:57". It is "" if the mount was not found there.
func (s *Server) Device() string { return s.name }

// Wait returns when the mount is gone, whoever unmounted it, and all goroutines of the server have ended.
func (s *Server) Wait() { <-s.done }

// Done is closed when Wait would return.
func (s *Server) Done() <-chan struct{} { return s.done }

// rootOf checks the source's descriptor and returns its handle and attributes.
func rootOf(fd int) (handle.Handle, unix.Stat_t, error) {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return handle.Handle{}, st, fmt.Errorf("stat the backing directory: %w", err)
	}
	if st.Mode&unix.S_IFMT != unix.S_IFDIR {
		return handle.Handle{}, st, errors.New("the backing path is not a directory")
	}
	h, err := handle.At(fd, "")
	if err != nil {
		return handle.Handle{}, st, fmt.Errorf("the backing file system does not support file handles: %w", err)
	}
	probe, err := h.Open(fd, unix.O_PATH)
	if err != nil {
		return handle.Handle{}, st, fmt.Errorf("open the backing directory by its file handle: %w", err)
	}
	_ = unix.Close(probe)
	return h, st, nil
}
