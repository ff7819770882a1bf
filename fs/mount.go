package fs

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/fusedev"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
)

const (
	fsType = "tierfs" // [mountinfo.FSType] without the kernel's "fuse."

	// maxBackground is the number of read-ahead requests that the kernel may have in flight. With
	// the default of 12, 12 cold reads would block all warm reads. Other programs may fill half,
	// and queue.go adds places for their further reads.
	maxBackground = 2 * coldread.BacklogShare
)

// wantedFlags are the FUSE features that every mount requests in addition to go-fuse's defaults:
//
//   - With CAP_HANDLE_KILLPRIV_V2, tierfs clears set-id bits, so the kernel need not read
//     security.capability before each write(2).
//   - With CAP_READDIRPLUS_AUTO, the kernel sends READDIRPLUS only if the reader of a directory
//     uses the attributes.
//   - With CAP_EXPLICIT_INVAL_DATA, a new mtime does not invalidate the cached pages of a file.
//
// Two more features are requested unless [Options].noIDMap or [Options].noAsyncDirect is set:
//
//   - CAP_ALLOW_IDMAP permits idmapped mounts, which a pod with its own user namespace needs. Only
//     requests that create an inode then carry the caller's ids.
//   - With CAP_ASYNC_DIO, the kernel sends a thread's queued O_DIRECT reads concurrently instead of
//     one at a time.
const wantedFlags = fuse.CAP_HANDLE_KILLPRIV_V2 | fuse.CAP_READDIRPLUS_AUTO | fuse.CAP_EXPLICIT_INVAL_DATA

// unwantedFlags are the FUSE features that tierfs declines. With passthrough, the kernel reads an
// open file directly from its backing inode, and that cannot be revoked, so tierfs could not evict
// a segment that the broker has open. Passthrough also excludes the write-back cache. The other two
// features are for file systems that return ENOSYS for an open.
const unwantedFlags = fuse.CAP_PASSTHROUGH | fuse.CAP_NO_OPEN_SUPPORT | fuse.CAP_NO_OPENDIR_SUPPORT

// mountFuse opens /dev/fuse and mounts it. go-fuse's mount function is not used, because it would
// let every child of the daemon inherit the descriptor.
func mountFuse(opt Options) (fd int, err error) {
	fd, err = unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, fmt.Errorf("open /dev/fuse: %w%s", err, mountHint(err))
	}
	if err := opt.Opened(fd); err != nil {
		_ = unix.Close(fd)
		return -1, err
	}
	if err := attach(fd, opt.FsName, opt.Mountpoint); err != nil {
		_ = unix.Close(fd)
		return -1, err
	}
	return fd, nil
}

// attach mounts the file system of a /dev/fuse descriptor. If the file system is already mounted
// elsewhere, attach adds another mount of it.
func attach(fd int, source, point string) error {
	data := fmt.Sprintf("fd=%d,rootmode=%o,user_id=0,group_id=0,default_permissions,allow_other,max_read=%d",
		fd, unix.S_IFDIR, fusedev.MaxRequest)
	if err := unix.Mount(source, point, mountinfo.FSType, unix.MS_NOSUID|unix.MS_NODEV, data); err != nil {
		return fmt.Errorf("mount on %s: %w%s", point, err, mountHint(err))
	}
	return nil
}

// mountHint returns advice for an error that means that this machine or container does not allow
// FUSE mounts. It returns "" for other errors.
func mountHint(err error) string {
	switch {
	case errors.Is(err, unix.ENOENT), errors.Is(err, unix.ENODEV), errors.Is(err, unix.ENXIO):
		return "; load FUSE with `modprobe fuse`; in a container, pass --device /dev/fuse"
	case errors.Is(err, unix.EPERM), errors.Is(err, unix.EACCES):
		return "; the capability CAP_SYS_ADMIN is missing: start the container with --cap-add SYS_ADMIN --device /dev/fuse, " +
			"and if that is not enough, with --security-opt apparmor=unconfined"
	}
	return ""
}

// wantedFeatures returns the features that the mount requests in addition to those implied by
// go-fuse's options.
func wantedFeatures(opt Options) uint64 {
	flags := uint64(wantedFlags)
	if opt.resend {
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

// mountOptions returns go-fuse's protocol options. It omits the options that only go-fuse's mount
// function uses.
func mountOptions(opt Options) *fuse.MountOptions {
	return &fuse.MountOptions{
		Name:                     fsType,
		MaxBackground:            maxBackground,
		CongestionThreshold:      maxBackground,
		MaxWrite:                 fusedev.MaxRequest,
		ExplicitDataCacheControl: true,
		EnableLocks:              false,        // the kernel handles flock, fcntl and OFD locks itself
		EnableSymlinkCaching:     true,         // a backing symlink never changes its target
		IDMappedMount:            !opt.noIDMap, // the only way to make go-fuse request CAP_ALLOW_IDMAP
		ExtraCapabilities:        wantedFeatures(opt),
		DisabledCapabilities:     unwantedFlags,
		PanicHandler:             fusedev.CrashOnPanic,
		Logger:                   slog.NewLogLogger(opt.Log.Handler(), slog.LevelWarn),
	}
}

// isReadAheadSet reports whether a mount's read-ahead differs from the kernel's default of 128 KiB.
func isReadAheadSet(device string) bool {
	kib, err := os.ReadFile(linux.BDIFile(device, "read_ahead_kb"))
	return err == nil && string(kib) != "128\n"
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
