package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/child"
)

// readOnlyRows compares cold scans of read-only mounts with those of a broker's mount. All sides
// read the same segments, each through its own cache.
func readOnlyRows(ctx context.Context, b bench) (_ []row, err error) {
	server, link, stop, err := b.behindLink(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, stop()) }()
	v, err := newVolume(filepath.Join(b.root, "read-only"))
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, v.unmount()) }()
	names, err := v.fill("cold-0", 2*scanned*(b.rounds+1), 1, piece) // the control scans twice in each round
	if err != nil {
		return nil, err
	}
	store := server.at(link.Endpoint)
	if err := v.publish(ctx, b, store); err != nil {
		return nil, err
	}
	var sides []side
	// Only root can raise the kernel's read-ahead from 128 KiB.
	for _, one := range [][3]string{{"read-only mount", "at least 1", "512 KiB"}, {"read-only mount with an unprivileged user's read-ahead", "", "128 KiB"}} {
		point, unmount, failed := b.mountReadOnly(ctx, store, "--mount-read-ahead", one[2])
		if failed != nil {
			return nil, failed
		}
		defer func() { err = joined(err, unmount()) }()
		if err := until(ctx, 250*time.Millisecond, func() (bool, error) {
			_, err := os.Stat(filepath.Join(point, names[len(names)-1]))
			return err == nil, nil
		}); err != nil {
			return nil, err
		}
		sides = append(sides, side{name: one[0], goal: one[1], run: scanNext(point, names)})
	}
	unix.Sync() // the write-back of the uploads would slow the first rounds
	link.Latency(scanLatency)
	return compareAll(ctx, b.rounds, fmt.Sprintf("cold scan of %d segments, store at %v", scanned, scanLatency), "MiB/s",
		append(sides, side{name: "broker's mount", run: scanNext(v.backingDir, names)})...)
}

// publish mounts the volume with a topic id for its partition, and evicts it.
func (v *volume) publish(ctx context.Context, b bench, store rig.Store) error {
	err := os.WriteFile(filepath.Join(v.backingDir, "cold-0", "partition.metadata"), []byte("version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ"), 0o644)
	if err == nil {
		err = v.mount(ctx, b, store, "layout = \"kafka\"", "[housekeeping]\nmanifest_upload_interval = \"1 s\"\n")
	}
	if err == nil {
		_, err = v.d.Do(ctx, "evict", "--all", v.backingDir)
	}
	return err
}

// scanNext returns a side's function that reads the next segments in each round. It then drops
// their pages, and waits for the read-ahead and the writes of the cache, which would slow the next
// side.
func scanNext(dir string, names []string) func(context.Context) (float64, error) {
	return func(context.Context) (float64, error) {
		var paths []string
		for _, name := range names[:scanned] {
			paths = append(paths, filepath.Join(dir, name))
		}
		names = names[scanned:]
		rate, err := readAll(paths)
		for _, path := range paths {
			err = joined(err, rig.DropFile(path))
		}
		time.Sleep(750 * time.Millisecond)
		unix.Sync()
		return rate, err
	}
}

// mountReadOnly starts a read-only mount of a store.
func (b bench) mountReadOnly(ctx context.Context, store rig.Store, flags ...string) (point string, unmount func() error, err error) {
	dir, err := os.MkdirTemp(b.root, "reader-")
	if err != nil {
		return "", nil, err
	}
	point = filepath.Join(dir, "mount")
	file := filepath.Join(dir, "tierfs.toml")
	if err := joined(os.Mkdir(point, 0o755), os.WriteFile(file, []byte(store.Settings), 0o600)); err != nil {
		return "", nil, err
	}
	log, err := child.NewOutput(filepath.Join(dir, "log"))
	if err != nil {
		return "", nil, err
	}
	cmd := exec.Command(b.binary, append([]string{"mount", "--read-only", "--config", file, "--cache-path", dir, point}, flags...)...)
	cmd.Env = append(os.Environ(), store.Env...)
	cmd.Stderr = log
	p, err := child.Start(cmd)
	if err != nil {
		return "", nil, joined(err, log.Close())
	}
	unmount = func() error {
		err := p.Stop(time.Minute)
		_ = unix.Unmount(point, unix.MNT_DETACH) // only a killed process leaves its mount
		return joined(err, log.Close())
	}
	if err := log.Await(ctx, p, 0, "msg=mounted"); err != nil {
		return "", nil, joined(err, unmount())
	}
	return point, unmount, nil
}
