package bucketfs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/segread"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
	"github.com/tierfs/tierfs/internal/logging"
)

// FSType is the file system type of a read-only mount.
const FSType = mountinfo.FSType + "-ro"

const (
	// maxRead is the size of the largest READ request, in bytes.
	maxRead = 1 << 20
	// maxBackground is the number of read-ahead requests that the kernel may have in flight. Each one
	// has a buffer while it waits for the store.
	maxBackground = 256
	// kernelTimeout is how long the kernel may use the result of a lookup.
	kernelTimeout = time.Second
	// detachTimeout is how long Serve waits for the open files of a mount that it has detached.
	detachTimeout = time.Second
	// fusermount is the set-user-ID program that mounts and unmounts for users other than root.
	fusermount = "fusermount3"
)

// Options configure a mount.
type Options struct {
	Catalog  catalog.Options
	Location string // names the store in messages and in the mount table
	// Cluster and Topics select Kafka topics, and hide all other layouts. Volume selects an Iggy volume,
	// a generic volume or a clone, and hides everything else. Each may be zero.
	Cluster string
	Topics  config.TopicFilter
	Volume  string
	// Interval is the time between two polls of the store.
	Interval time.Duration
	// Cache has the limits of the chunk cache, which gets a private directory below CacheParent.
	Cache       chunkcache.Options
	CacheParent string
	// ReadAhead is the kernel's read-ahead in bytes. Only root can set it.
	ReadAhead int64
	Log       *slog.Logger
	// Ready is called when the mount serves reads.
	Ready func()
}

// Serve mounts a store on an empty directory, and serves it until ctx ends or the directory is
// unmounted. It fails with [catalog.ErrNoVolumes] for an empty store. After the unmount, it returns an
// error if any data could not be read.
func Serve(ctx context.Context, point string, o Options) (err error) {
	if point, err = checkMountPoint(point); err != nil {
		return err
	}
	chunks, removeCache, err := openCache(o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, removeCache()) }()
	b := newFileSystem(o, chunks)
	if err := b.refresh(ctx); err != nil {
		return fmt.Errorf("%s: %w", o.Location, err)
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	server, err := fs.Mount(point, newNode(ctx, b, ".", newDirectory()), b.fuseOptions())
	if err != nil {
		return fmt.Errorf("mount on %s: %w; a mount needs access to /dev/fuse, and CAP_SYS_ADMIN in a container", point, err)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		server.Wait()
		stop()
	}()
	own, _, _ := mountinfo.At(point) // without the mount table, the read-ahead keeps its default
	b.setReadAhead(own.Device)
	b.Log.Info("mounted", "mountpoint", point, "store", o.Location, "partitions", len(b.tree.Load().partitions))
	o.Ready()
	stale := b.follow(ctx)
	return errors.Join(b.detach(own, ended), b.problems.err(), stale)
}

func openCache(o Options) (_ *chunkcache.Cache, remove func() error, err error) {
	o.Cache.Store = o.Catalog.Store
	o.Cache.Log = o.Log
	return segread.OpenCache(o.CacheParent, o.Cache)
}

func newFileSystem(o Options, chunks *chunkcache.Cache) *fileSystem {
	found := &problems{log: o.Log, limit: logging.NewKeyLimiter[string](logInterval)}
	return &fileSystem{Options: o, chunks: chunks, started: time.Now(), problems: found}
}

// checkMountPoint returns the canonical path of a directory on which this user can mount.
func checkMountPoint(point string) (string, error) {
	if m, ok, _ := mountinfo.At(point); ok && strings.HasPrefix(m.Type, mountinfo.FSType) {
		return "", fmt.Errorf("%s is already a tierfs mount; choose another directory, or run `tierfs unmount %[1]s`", point)
	}
	dir, err := os.OpenFile(point, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err == nil {
		_, err = dir.Readdirnames(1)
		dir.Close()
	}
	switch {
	case err == nil:
		return "", fmt.Errorf("%s is not empty, and the mount would hide its files; name an empty directory", point)
	case err != io.EOF:
		return "", fmt.Errorf("%w; name an empty directory", err)
	}
	if _, err := exec.LookPath(fusermount); err != nil && os.Geteuid() != 0 {
		return "", fmt.Errorf("a mount without root needs %s, which is not in PATH; install the package fuse3", fusermount)
	}
	return mountinfo.Clean(point)
}

func (b *fileSystem) fuseOptions() *fs.Options {
	log := slog.NewLogLogger(b.Log.Handler(), slog.LevelWarn)
	return &fs.Options{
		EntryTimeout: new(kernelTimeout), AttrTimeout: new(kernelTimeout), RootStableAttr: &fs.StableAttr{Ino: 1},
		UID: uint32(os.Geteuid()), GID: uint32(os.Getegid()), Logger: log,
		MountOptions: fuse.MountOptions{
			FsName: b.Location, Name: strings.TrimPrefix(FSType, "fuse."), Options: []string{"ro"},
			DirectMountStrict: os.Geteuid() == 0, DirectMountFlags: unix.MS_RDONLY | unix.MS_NOSUID | unix.MS_NODEV,
			MaxWrite: maxRead, MaxBackground: maxBackground, CongestionThreshold: maxBackground,
			ExplicitDataCacheControl: true, DisableXAttrs: true, DisableSplice: true, Logger: log,
			ExtraCapabilities: fuse.CAP_ASYNC_DIO | fuse.CAP_READDIRPLUS_AUTO, DisabledCapabilities: fuse.CAP_PASSTHROUGH,
		},
	}
}

// setReadAhead applies mount.read_ahead.
func (b *fileSystem) setReadAhead(device string) {
	if err := linux.SetReadAhead(device, b.ReadAhead); err != nil {
		b.Log.Warn("mount.read_ahead has no effect, because it needs root and a writable /sys", "err", err)
	}
}

// follow refreshes the tree in every interval until ctx ends. It returns an error if the last
// refresh has failed.
func (b *fileSystem) follow(ctx context.Context) (stale error) {
	for {
		select {
		case <-ctx.Done():
			return stale
		case <-time.After(b.Interval):
		}
		switch err := b.refresh(ctx); {
		case err == nil:
			stale = nil
		case ctx.Err() == nil:
			stale = fmt.Errorf("%s: the last poll failed, so recent changes were not shown: %w", b.Location, err)
			b.Log.Warn("cannot poll the store; new uploads and deletions are not shown yet", "err", err)
		}
	}
}

// detach removes the mount even if it is in use, unless it is gone already. Only root can end the
// connection while files are open. Otherwise the exit of the process ends it, and with it the
// goroutines of the server.
func (b *fileSystem) detach(own mountinfo.Mount, ended <-chan struct{}) error {
	select {
	case <-ended:
		return nil
	default:
	}
	if top, ok, _ := mountinfo.At(own.Point); ok && top.Device == own.Device {
		if err := unmount(own.Point, true); err != nil {
			return err
		}
	}
	select {
	case <-ended:
	case <-time.After(detachTimeout):
		b.Log.Warn("the mount is still in use; further reads of its open files fail")
	}
	return nil
}

// Unmount unmounts a read-only mount, whose process then exits. It fails if the mount is in use.
func Unmount(point string) error { return unmount(point, false) }

func unmount(point string, force bool) error {
	flags := unix.UMOUNT_NOFOLLOW
	option := "-u"
	if force {
		flags |= unix.MNT_DETACH | unix.MNT_FORCE
		option = "-uz"
	}
	if os.Geteuid() == 0 {
		if err := unix.Unmount(point, flags); err != nil {
			return &os.PathError{Op: "unmount", Path: point, Err: err}
		}
	} else if out, err := exec.Command(fusermount, option, "--", point).CombinedOutput(); err != nil {
		return fmt.Errorf("unmount %s: %w: %s", point, err, strings.TrimSpace(string(out)))
	}
	return nil
}
