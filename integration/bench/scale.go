package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/tiertest"
)

// perPartition is how many remote segments each partition of the group "scale" has.
const perPartition = 1000

// scaleRows times an operator's tasks on a volume with very many remote segments, starting with a
// cold page cache.
func scaleRows(ctx context.Context, b bench) (rows []row, err error) {
	partitions := max(1, b.segments/perPartition)
	disk := coldDisk{image: b.disk, path: filepath.Join(b.root, "scale")}
	if b.disk == "" {
		disk.image = disk.path + ".image"
		defer func() { err = joined(err, os.Remove(disk.image)) }()
	}
	defer func() { err = joined(err, disk.unmount()) }()
	backingDir := filepath.Join(disk.path, "data")
	bucket := filepath.Join(disk.path, "bucket")
	_, statErr := os.Stat(disk.image)
	if statErr != nil {
		if err := disk.seed(ctx, backingDir, bucket, partitions); err != nil {
			return nil, err
		}
	}
	if err := disk.mount(ctx); err != nil {
		return nil, err
	}
	d, err := daemon.New(daemon.Options{
		Binary: b.binary, Dir: filepath.Join(b.root, "scale-daemon"), BackingDir: backingDir, Mount: writebackSetting,
		Settings: rig.FS(bucket).Settings + os.Getenv("TIERFS_BENCH_SETTINGS"),
	})
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, d.Close()) }()
	s := scale{d: d, backingDir: backingDir, segments: partitions * perPartition, moved: statErr == nil}
	err = s.measure(ctx)
	return s.rows, err
}

// scale is a mount over very many segments.
type scale struct {
	d          *daemon.Daemon
	backingDir string
	segments   int
	moved      bool // the disk is from an earlier run, whose heartbeat may still be recent
	rows       []row
}

// measure fills the rows.
func (s *scale) measure(ctx context.Context) error {
	status := func() error { _, err := s.d.Status(ctx); return err }
	scrape := func() error { _, err := s.d.Metric(ctx, "tierfs_segments"); return err }
	command := func(args ...string) func() error {
		return func() error { _, err := s.d.Do(ctx, append(args, s.backingDir)...); return err }
	}
	for _, one := range []struct {
		what, goal string
		do         func() error
		memory     bool
	}{
		{"startup with a cold page cache", "at most 10 s", func() error { return s.d.Start(ctx) }, false},
		{"`status` during the initial scan", "at most 1 s", status, false},
		{"metrics request during the initial scan", "at most 1 s", scrape, false},
		{"rest of the initial scan", "", func() error { return s.d.Log().Await(ctx, s.d.Process(), 0, "scanned all directories") }, true},
		{"`status`", "at most 1 s", status, false},
		{"metrics request", "at most 1 s", scrape, false},
		{"stat of every file", "", func() error { return s.find(ctx) }, true},
		{"`check`", "", command("check"), true},
		{"`evict --all` with nothing to evict", "", command("evict", "--all"), true},
	} {
		if s.moved && one.what == "`check`" { // not before, because it reads all directories
			if _, err := s.d.Do(ctx, "take-ownership", s.backingDir); err != nil {
				return err
			}
		}
		began := time.Now()
		if err := one.do(); err != nil {
			return fmt.Errorf("%s: %w", one.what, err)
		}
		s.add(one.what, "s", one.goal, time.Since(began).Seconds())
		if !one.memory {
			continue
		}
		cpu, err := s.d.Metric(ctx, "process_cpu_seconds_total")
		if err != nil {
			return err
		}
		s.add("daemon's CPU time so far", "s", "", cpu)
		peak, err := memoryOf(s.d, daemon.Serves, "VmHWM")
		if err != nil {
			return err
		}
		s.add("peak RSS so far", "MiB", "at most 1024 MiB", peak)
	}
	return nil
}

func (s *scale) add(what, unit, goal string, value float64) {
	fmt.Fprintf(os.Stderr, "%d segments: %s: %.2f %s\n", s.segments, what, value, unit)
	s.rows = append(s.rows, row{what: fmt.Sprintf("mount with %d remote segments: %s", s.segments, what), unit: unit, goal: goal, lefts: []float64{value}})
}

// find runs find(1) over the mount, which has to see every segment.
func (s *scale) find(ctx context.Context) error {
	out, err := exec.CommandContext(ctx, "find", s.backingDir, "-size", "+500M", "-printf", "x").Output()
	if err == nil && len(out) != s.segments {
		err = fmt.Errorf("%d remote segments can be seen, not %d", bytes.Count(out, []byte("x")), s.segments)
	}
	return err
}

// coldDisk is a file system in a file.
type coldDisk struct{ image, path string }

// seed creates the disk with the given number of partitions and their objects. None of it is
// cached afterwards.
func (d *coldDisk) seed(ctx context.Context, backingDir, bucket string, partitions int) error {
	inodes := 4*partitions*perPartition + 100_000
	if err := errors.Join(os.WriteFile(d.image, nil, 0o600), os.Truncate(d.image, int64(inodes)*8<<10)); err != nil {
		return err
	}
	options := []string{"-q", "-F", "-m", "0", "-O", "^has_journal", "-E", "nodiscard,lazy_itable_init=1", "-N", fmt.Sprint(inodes), d.image}
	if err := succeeds(ctx, "mkfs.ext4", options...); err != nil {
		return err
	}
	if err := d.mount(ctx); err != nil {
		return err
	}
	if err := errors.Join(os.Mkdir(backingDir, 0o755), os.Mkdir(bucket, 0o755)); err != nil {
		return err
	}
	plan := tiertest.Plan{Prefix: "tierfs", Partitions: partitions, Segments: perPartition, Bucket: bucket}
	if err := tiertest.Generate(backingDir, plan); err != nil {
		return err
	}
	return d.unmount()
}

func (d *coldDisk) mount(ctx context.Context) error {
	f, err := os.Open(d.image)
	if err != nil {
		return err
	}
	defer f.Close()
	err = errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), os.MkdirAll(d.path, 0o755))
	if err != nil {
		return err
	}
	return succeeds(ctx, "mount", "-o", "loop", d.image, d.path)
}

// unmount succeeds also if nothing is mounted.
func (d *coldDisk) unmount() error {
	if err := unix.Unmount(d.path, 0); !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENOENT) {
		return err
	}
	return nil
}

func succeeds(ctx context.Context, name string, args ...string) error {
	if out, err := exec.CommandContext(ctx, name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, out)
	}
	return nil
}
