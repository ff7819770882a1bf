package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/internal/testutil/child"
	"github.com/tierfs/tierfs/objstore/s3/s3test"
)

const (
	entered      = 8 // segments of which one read each is timed
	rivalTimeout = 20 * time.Second
)

// rivalRun is a bucket of segments, shown as files by tierfs and by other programs.
type rivalRun struct {
	b      bench
	v      *volume
	server *s3Server
	slow   *proxy.Proxy
	keys   []string // of the segments' objects
}

// rival is one of the programs.
type rival struct {
	name string
	// mount mounts with empty caches. stop unmounts.
	mount func(ctx context.Context) (m rivalMount, stop func() error, err error)
}

// rivalMount is what a reader needs of a mount.
type rivalMount struct {
	paths []string     // of the segments
	quiet func() error // returns when nothing is fetched any more
}

// rivalRows compares cold scans and cold random reads through tierfs with reads of the same objects
// through rclone and s3fs. Each mount serves one side of one round, and starts with only the files'
// names and attributes cached.
func rivalRows(ctx context.Context, b bench) (rows []row, err error) {
	r := &rivalRun{b: b}
	var stop func() error
	r.server, r.slow, stop, err = b.behindProxy(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, stop()) }()
	if err := r.fill(ctx); err != nil {
		return nil, err
	}
	r.slow.Latency(scanLatency)
	if err := r.slow.Set(ctx, proxy.Slow); err != nil {
		return nil, err
	}
	all := []rival{
		{"tierfs", r.tierfs},
		{"rclone", func(ctx context.Context) (rivalMount, func() error, error) { return r.other(ctx, r.rclone) }},
		{"s3fs", func(ctx context.Context) (rivalMount, func() error, error) { return r.other(ctx, r.s3fs) }},
	}
	what := fmt.Sprintf("cold scan of %d segments by mounts, store at %v", scanned, scanLatency)
	rows, err = compareFirst(ctx, b.rounds, what, "MiB/s", sidesOf(all, "over 1 (aim 2)", func(m rivalMount) (float64, error) {
		rate, err := readAll(m.paths[:scanned])
		return rate, joined(err, m.quiet())
	})...)
	if err != nil {
		return rows, err
	}
	what = fmt.Sprintf("cold random reads of 64 KiB by mounts, store at %v", scanLatency)
	more, err := compareFirst(ctx, b.rounds, what, "ms", sidesOf(all, "under 1 (aim 0.5)", readEach)...)
	return append(rows, more...), err
}

// fill makes the volume, and has tierfs bring all of it into the store.
func (r *rivalRun) fill(ctx context.Context) (err error) {
	r.v, err = newVolume(filepath.Join(r.b.root, "rivals"))
	if err != nil {
		return err
	}
	if _, err = r.v.fill("cold-0", entered, 1, piece); err != nil {
		return err
	}
	store := r.server.at(r.slow.Endpoint)
	if err = r.v.mount(ctx, r.b, store, "layout = \"kafka\"", ""); err == nil {
		_, err = r.v.d.Do(ctx, "evict", "--all", r.v.backingDir)
	}
	if err = joined(err, r.v.unmount()); err != nil {
		return err
	}
	objects, err := store.Objects("", ".log")
	for key := range objects {
		r.keys = append(r.keys, key)
	}
	slices.Sort(r.keys)
	if err == nil && len(r.keys) != entered {
		err = fmt.Errorf("%d objects of %d segments", len(r.keys), entered)
	}
	return err
}

// sidesOf returns a side for each rival, which uses a new mount in each round.
func sidesOf(all []rival, goal string, read func(rivalMount) (float64, error)) (sides []side) {
	for _, one := range all {
		sides = append(sides, side{name: one.name, goal: goal, run: func(ctx context.Context) (v float64, err error) {
			m, stop, err := one.mount(ctx)
			if err != nil {
				return 0, fmt.Errorf("%s: %w", one.name, err)
			}
			defer func() { err = joined(err, stop()) }()
			for _, path := range m.paths {
				if _, err := os.Stat(path); err != nil {
					return 0, err
				}
			}
			return read(m)
		}})
	}
	return sides
}

// readEach times one read in each segment, all of which are open, and returns the median in
// milliseconds.
func readEach(m rivalMount) (float64, error) {
	var files []*os.File
	for _, path := range m.paths {
		f, err := os.Open(path)
		if err != nil {
			return 0, err
		}
		defer f.Close()
		files = append(files, f)
		if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM); err != nil { // one READ for one read
			return 0, err
		}
	}
	if err := m.quiet(); err != nil {
		return 0, err
	}
	return timed(len(files), func(n int) error {
		_, err := files[n].ReadAt(make([]byte, randomRead), inChunk(n))
		return err
	}, func(n int) error { // closing the file stops any prefetching
		return joined(files[n].Close(), m.quiet())
	})
}

// tierfs shows the volume.
func (r *rivalRun) tierfs(ctx context.Context) (m rivalMount, stop func() error, err error) {
	cache, err := os.MkdirTemp(r.b.root, "cache-")
	if err != nil {
		return m, nil, err
	}
	stop = func() error { return joined(r.v.unmount(), os.RemoveAll(cache)) }
	settings := fmt.Sprintf("[cache]\npath = %q\n", cache)
	if err := r.v.mount(ctx, r.b, r.server.at(r.slow.Endpoint), "layout = \"kafka\"", settings); err != nil {
		return m, nil, joined(err, stop())
	}
	m.paths, err = filepath.Glob(filepath.Join(r.v.backingDir, "cold-0", "*.log"))
	if err == nil && len(m.paths) != entered+1 {
		err = fmt.Errorf("%d segments in %s", len(m.paths), r.v.backingDir)
	}
	if err != nil {
		return m, nil, joined(err, stop())
	}
	m.paths = m.paths[:entered] // without the active one
	m.quiet = func() error { return quiet(ctx, r.v.d) }
	return m, stop, m.quiet()
}

// other shows the bucket by another program. command is given where to mount, and a directory for
// all else.
func (r *rivalRun) other(ctx context.Context, command func(dir, state string) (*exec.Cmd, error)) (m rivalMount, stop func() error, err error) {
	state, err := os.MkdirTemp(r.b.root, "rival-")
	if err != nil {
		return m, nil, err
	}
	dir := filepath.Join(state, "mount")
	if err := os.Mkdir(dir, 0o755); err != nil {
		return m, nil, err
	}
	cmd, err := command(dir, state)
	if err != nil {
		return m, nil, err
	}
	// no settings of the user's own
	cmd.Env = append([]string{"PATH=" + os.Getenv("PATH"), "HOME=" + state}, cmd.Env...)
	output, err := child.NewOutput(filepath.Join(state, "output"))
	if err != nil {
		return m, nil, err
	}
	cmd.Stdout, cmd.Stderr = output, output
	process, err := child.Start(cmd)
	if err != nil {
		return m, nil, joined(err, output.Close())
	}
	stop = func() error { return joined(takeDown(process, dir), errors.Join(output.Close(), os.RemoveAll(state))) }
	err = until(ctx, 20*time.Millisecond, func() (bool, error) {
		if !process.Running() {
			return false, fmt.Errorf("it has ended (%w); its last lines:\n%s", process.Err(), output.Tail(5))
		}
		return daemon.Mounted(dir)
	})
	if err != nil {
		return m, nil, joined(err, stop())
	}
	for _, key := range r.keys {
		m.paths = append(m.paths, filepath.Join(dir, key))
	}
	m.quiet = func() error { return r.slow.Set(ctx, proxy.Slow) } // waits for the requests in flight
	return m, stop, nil
}

// takeDown unmounts, whatever state the program is in, and ends it.
func takeDown(process *child.Process, dir string) error {
	mounted, err := daemon.Mounted(dir)
	if err == nil && mounted {
		err = unix.Unmount(dir, 0)
	}
	if err != nil {
		err = joined(err, unix.Unmount(dir, unix.MNT_DETACH))
	}
	return joined(err, process.Stop(rivalTimeout))
}

// rclone enables the cache mode that users choose for speed, and otherwise uses the defaults.
func (r *rivalRun) rclone(dir, state string) (*exec.Cmd, error) {
	cmd := exec.Command("rclone", "mount", ":s3:"+r.server.bucket, dir, "--read-only",
		"--vfs-cache-mode", "full", "--cache-dir", filepath.Join(state, "cache"), "--config", filepath.Join(state, "none"))
	cmd.Env = []string{
		"RCLONE_S3_PROVIDER=Other", "RCLONE_S3_FORCE_PATH_STYLE=true", "RCLONE_S3_REGION=" + s3test.Region, "RCLONE_S3_ENDPOINT=" + r.slow.Endpoint,
		"RCLONE_S3_ACCESS_KEY_ID=" + s3test.AccessKey, "RCLONE_S3_SECRET_ACCESS_KEY=" + s3test.SecretKey,
	}
	return cmd, nil
}

// s3fs also enables its cache. It reads credentials only from its own file.
func (r *rivalRun) s3fs(dir, state string) (*exec.Cmd, error) {
	keys := filepath.Join(state, "keys")
	if err := os.WriteFile(keys, []byte(s3test.AccessKey+":"+s3test.SecretKey+"\n"), 0o600); err != nil {
		return nil, err
	}
	return exec.Command("s3fs", r.server.bucket, dir, "-f", "-o", "ro,use_path_request_style,url="+r.slow.Endpoint+",endpoint="+s3test.Region+
		",passwd_file="+keys+",use_cache="+filepath.Join(state, "cache")), nil
}
