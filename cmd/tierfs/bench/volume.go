package bench

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/config"
)

// stopTimeout is how long the daemon may take to exit before it is killed.
const stopTimeout = 30 * time.Second

// volume is the scratch volume, served by a `tierfs mount` that is a child of this process.
type volume struct {
	mountpoint string
	log        string // path of the daemon's log
	supervisor *os.Process
	exited     chan struct{} // closed when the supervisor has exited

	// Set by awaitReady.
	client *admin.Client
	daemon *os.Process
}

// startVolume starts the mount. The settings contain secrets, so they are passed in memory.
func startVolume(o Options, c *config.Config, dir string) (*volume, error) {
	v := &volume{mountpoint: c.Mount.Mountpoint, log: filepath.Join(dir, "daemon.log"), exited: make(chan struct{})}
	if err := os.Mkdir(v.mountpoint, 0o700); err != nil {
		return nil, err
	}
	fd, err := unix.MemfdCreate("tierfs-bench-settings", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("memfd_create: %w", err)
	}
	settings := os.NewFile(uintptr(fd), "settings")
	defer settings.Close()
	if _, err := settings.Write(c.Encode()); err != nil {
		return nil, err
	}
	log, err := os.Create(v.log)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	cmd := exec.Command(o.Binary, "mount", "--config", "/proc/self/fd/3")
	cmd.Args[0] = "tierfs"
	cmd.Env, cmd.ExtraFiles, cmd.Stderr = daemonEnviron(o.Environ), []*os.File{settings}, log
	// Ctrl-C must not reach the mount, but the mount must end if this process is killed.
	cmd.SysProcAttr = &unix.SysProcAttr{Setpgid: true, Pdeathsig: unix.SIGTERM}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start the scratch mount: %w", err)
	}
	v.supervisor = cmd.Process
	go func() {
		defer close(v.exited)
		_ = cmd.Wait() // the log has the reason of a failure
	}()
	return v, nil
}

// daemonEnviron removes the variables that would override the scratch settings, or connect the
// scratch mount to a service manager.
func daemonEnviron(environ []string) []string {
	return slices.DeleteFunc(append([]string{}, environ...), func(entry string) bool {
		return slices.ContainsFunc([]string{"TIERFS_", "NOTIFY_SOCKET=", "FDSTORE=", "LISTEN_", "WATCHDOG_"},
			func(prefix string) bool { return strings.HasPrefix(entry, prefix) })
	})
}

// awaitReady waits until the daemon serves the mount and has scanned the directory.
func (v *volume) awaitReady(ctx context.Context) error {
	return poll(ctx, func() (bool, error) {
		select {
		case <-v.exited:
			return false, fmt.Errorf("the scratch volume cannot be mounted; %s", v.lastLogLine())
		default:
		}
		client, subpath, err := admin.Connect(admin.RunDir, v.mountpoint)
		if err != nil || subpath != "" {
			return false, nil // not mounted yet
		}
		status, err := client.Status(ctx, false)
		if err != nil || status.Unread > 0 {
			return false, err
		}
		v.client = client
		v.daemon, err = os.FindProcess(status.PID)
		return true, err
	})
}

func (v *volume) lastLogLine() string {
	log, err := os.ReadFile(v.log)
	if err != nil {
		return err.Error()
	}
	lines := strings.TrimSpace(string(log))
	return "last line of the daemon's log: " + lines[strings.LastIndexByte(lines, '\n')+1:]
}

// evict uploads and evicts the tiered partition, and returns the keys of its objects.
func (v *volume) evict(ctx context.Context, d dataset, progress func(string)) (keys []string, err error) {
	progress("uploading " + bytesText(d.size()))
	result, err := v.client.Evict(ctx, admin.EvictRequest{Topic: tieredTopic, All: true}, func(s admin.EvictStep) {
		if s.Why != "" {
			progress(fmt.Sprintf("waiting for %s: %s", s.Segment, s.Why))
		} else if s.Action == "upload" {
			progress("uploaded " + s.Segment)
		}
	})
	if err != nil {
		return nil, fmt.Errorf("upload: %w", err)
	}
	segments, err := v.client.Segments(ctx, tieredPartition)
	if err != nil {
		return nil, err
	}
	for _, s := range segments {
		if s.State == "remote" {
			keys = append(keys, s.Object)
		}
	}
	if len(keys) != d.segments {
		return nil, fmt.Errorf("only %d of %d segments were evicted: %v; %s", len(keys), d.segments, result.Stayed, v.lastLogLine())
	}
	return keys, v.client.Pause(ctx, true) // no background request disturbs the measurements
}

// counters returns the daemon's totals, and the time from which its requests are counted.
func (v *volume) counters(ctx context.Context) (counters, time.Time, error) {
	s, err := v.client.Status(ctx, false)
	if err != nil {
		return counters{}, time.Time{}, err
	}
	if s.PID != v.daemon.Pid {
		return counters{}, time.Time{}, fmt.Errorf("the daemon has restarted; %s", v.lastLogLine())
	}
	c := counters{gets: s.Today.Get, received: s.Today.Received, hits: int64(s.Cache.Hits), misses: int64(s.Cache.Misses)}
	c.cpu, _ = readCPUTimes(s.PID) // without /proc/stat, the machine never counts as busy
	// Without I/O accounting in the kernel the count stays 0, and the report marks the figures.
	accounting, _ := os.ReadFile(fmt.Sprintf("/proc/%d/io", s.PID))
	if _, rest, ok := strings.Cut(string(accounting), "\nread_bytes:"); ok {
		_, err = fmt.Sscan(rest, &c.diskBytes)
	}
	return c, s.Today.Since, err
}

// dropChunks empties the chunk cache, as `tierfs cache drop` does.
func (v *volume) dropChunks(ctx context.Context) error {
	_, err := v.client.DropCache(ctx, admin.CacheRequest{Paths: []string{tieredPartition}})
	return err
}

// warmChunks loads the chunks that are missing from the chunk cache, as `tierfs cache warm` does.
func (v *volume) warmChunks(ctx context.Context) error {
	_, err := v.client.WarmCache(ctx, admin.CacheRequest{Paths: []string{tieredPartition}}, func(admin.Progress) {})
	return err
}

// dropPages removes all files below dir from the page cache.
func dropPages(dir string) error {
	return filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			var f *os.File
			if f, err = os.Open(path); err == nil { // dirty pages cannot be dropped
				err = errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close())
			}
		}
		if errors.Is(err, fs.ErrNotExist) { // the chunk cache has renamed the file
			return nil
		}
		return err
	})
}

// detach unmounts by force, which fails the reads in flight and makes the daemon exit.
func (v *volume) detach() error {
	err := unix.Unmount(v.mountpoint, unix.MNT_FORCE|unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
	notMounted := errors.Is(err, unix.EINVAL) || (errors.Is(err, unix.EPERM) && v.client == nil)
	if err == nil || notMounted {
		return nil
	}
	return fmt.Errorf("%s remains mounted; unmount it: %w", v.mountpoint, err)
}

// stop unmounts, and waits until the daemon and its supervisor have exited.
func (v *volume) stop() error {
	_ = v.supervisor.Signal(unix.SIGTERM) // ends a startup, too; fails only after the exit
	_ = v.detach()                        // repeated below
	select {
	case <-v.exited:
	case <-time.After(stopTimeout):
		_ = v.supervisor.Kill()
		if v.daemon != nil {
			_ = v.daemon.Kill()
		}
		<-v.exited
	}
	return v.detach()
}
