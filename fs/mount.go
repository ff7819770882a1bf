package fs

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strconv"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/mountinfo"
)

const (
	fsType = "tierfs" // [mountinfo.FSType] without the kernel's "fuse."

	// maxRequest is the largest READ and WRITE in bytes, the kernel's default limit.
	maxRequest = 1 << 20

	// maxBackground is how many read-ahead requests the kernel may have open. With its default of 12, 12 cold reads would block all warm ones.
	maxBackground = 1024
)

// wantedFlags are the FUSE features that every mount asks for, besides go-fuse's own.
//
// CAP_HANDLE_KILLPRIV_V2: tierfs clears set-id bits, so that the kernel need not read security.capability before each write(2).
// CAP_READDIRPLUS_AUTO: READDIRPLUS is sent only if the reader of a directory uses attributes.
// CAP_ALLOW_IDMAP, with [Options].noIDMap unset: the mount can be shown with other owners, as a pod with a user namespace of its own needs it. Then only
// requests that create something have the caller's ids.
// CAP_ASYNC_DIO, with [Options].noAsyncDirect unset: reads with O_DIRECT that a thread has queued are sent at once, not one after the other.
// CAP_EXPLICIT_INVAL_DATA: a new mtime does not make the kernel drop the pages of a file.
const wantedFlags = fuse.CAP_HANDLE_KILLPRIV_V2 | fuse.CAP_READDIRPLUS_AUTO | fuse.CAP_EXPLICIT_INVAL_DATA

// unwantedFlags are features that are refused. With passthrough the kernel would hold the inode below open, and an eviction would free nothing. The
// others are for file systems that answer ENOSYS to an open.
const unwantedFlags = fuse.CAP_PASSTHROUGH | fuse.CAP_NO_OPEN_SUPPORT | fuse.CAP_NO_OPENDIR_SUPPORT

// mountFuse opens /dev/fuse and mounts it. go-fuse's own mount would let every child of the daemon inherit the descriptor.
func mountFuse(opt Options) (fd int, err error) {
	fd, err = unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, fmt.Errorf("open /dev/fuse: %w%s", err, remedyOf(err))
	}
	if opt.Opened != nil {
		if err := opt.Opened(fd); err != nil {
			_ = unix.Close(fd)
			return -1, err
		}
	}
	if err := attach(fd, opt.FsName, opt.Mountpoint); err != nil {
		_ = unix.Close(fd)
		return -1, err
	}
	return fd, nil
}

// attach mounts the file system of a descriptor of /dev/fuse. If that is mounted elsewhere too, this is another mount of the same file system.
func attach(fd int, source, point string) error {
	data := fmt.Sprintf("fd=%d,rootmode=%o,user_id=0,group_id=0,default_permissions,allow_other,max_read=%d",
		fd, unix.S_IFDIR, maxRequest)
	if err := unix.Mount(source, point, mountinfo.FSType, unix.MS_NOSUID|unix.MS_NODEV, data); err != nil {
		return fmt.Errorf("mount on %s: %w%s", point, err, remedyOf(err))
	}
	return nil
}

// remedyOf says what to do if this machine or container does not let anybody mount; "" for other errors.
func remedyOf(err error) string {
	switch {
	case errors.Is(err, unix.ENOENT), errors.Is(err, unix.ENODEV), errors.Is(err, unix.ENXIO):
		return "; load FUSE with `modprobe fuse`; in a container, pass --device /dev/fuse"
	case errors.Is(err, unix.EPERM), errors.Is(err, unix.EACCES):
		return "; the capability CAP_SYS_ADMIN is missing: start the container with --cap-add SYS_ADMIN --device /dev/fuse, " +
			"and if that is not enough, with --security-opt apparmor=unconfined"
	}
	return ""
}

// wantedFeatures returns the features that the mount asks for besides those of go-fuse's options.
func wantedFeatures(opt Options) uint64 {
	flags := uint64(wantedFlags)
	if !opt.NoResend {
		flags |= fuse.CAP_HAS_RESEND
	}
	if opt.Writeback {
		flags |= fuse.CAP_WRITEBACK_CACHE
	}
	if !opt.noACLs {
		flags |= aclFlags
	}
	if !opt.noAsyncDirect {
		flags |= fuse.CAP_ASYNC_DIO
	}
	return flags
}

// mountOptions returns go-fuse's options for the protocol. Those that only go-fuse's own mount would use are left out.
func mountOptions(opt Options) *fuse.MountOptions {
	var onPanic func(any) fuse.Status // nil: answer EIO, and go on
	if opt.keepsRequests() {
		onPanic = crashOn
	}
	return &fuse.MountOptions{
		Name:                     fsType,
		MaxBackground:            maxBackground,
		CongestionThreshold:      maxBackground,
		MaxWrite:                 maxRequest,
		ExplicitDataCacheControl: true,
		EnableLocks:              false,        // the kernel keeps flock, fcntl and OFD locks itself
		EnableSymlinkCaching:     true,         // a symlink below never changes its target
		IDMappedMount:            !opt.noIDMap, // go-fuse asks for CAP_ALLOW_IDMAP by this alone
		ExtraCapabilities:        wantedFeatures(opt),
		DisabledCapabilities:     unwantedFlags,
		PanicHandler:             onPanic,
		Logger:                   slog.NewLogLogger(opt.Log.Handler(), slog.LevelWarn),
	}
}

// setReadAhead sets the kernel's read-ahead for a mount. The FUSE protocol can only lower it.
func setReadAhead(device string, bytes int64) error {
	if bytes <= 0 {
		return nil
	}
	kib := strconv.FormatInt(max(bytes>>10, 1), 10)
	return os.WriteFile("/sys/class/bdi/"+device+"/read_ahead_kb", []byte(kib), 0)
}

// ownMount returns the entry of this mount in /proc/self/mountinfo.
func ownMount(point, source string) (mountinfo.Mount, error) {
	on, err := mountinfo.Stack(point)
	if err != nil {
		return mountinfo.Mount{}, err
	}
	for _, m := range slices.Backward(on) {
		if m.Type == mountinfo.FSType && m.Source == source {
			return m, nil
		}
	}
	return mountinfo.Mount{}, fmt.Errorf("mount %s on %s: %w", source, point, errNotMounted)
}

var errNotMounted = errors.New("not in /proc/self/mountinfo")
