package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/child"
)

const (
	// comparedPartitions fit a limit of 20,000 descriptors even if a daemon needs three per segment.
	comparedPartitions = 6
	// yearPartitions have the segments of a large broker with a year of retention.
	yearPartitions = 150
	// partitionsPerProcess keeps each process within the usual limits on descriptors and mappings.
	partitionsPerProcess = 10
)

// openCosts are the daemon's needs for a volume whose segments are all open.
type openCosts struct {
	heap, descriptors float64
	peak              float64 // RSS in MiB, the highest of all daemons
	// appends and stats have one time for each takeover, in milliseconds from the kill: until an
	// append with an fsync has ended, and then the stat of an evicted segment.
	appends, stats []float64
}

// openSegmentRows measures remote segments that are open as in Kafka.
func openSegmentRows(ctx context.Context, b bench) ([]row, error) {
	released, err := b.ofLastRelease(ctx)
	if err != nil {
		return nil, err
	}
	small, err := measureOpen(ctx, 1, b, released)
	if err != nil {
		return nil, err
	}
	compared, err := measureOpen(ctx, comparedPartitions, b, released)
	if err != nil {
		return nil, err
	}

	perSegment := func(what, unit, goal string, of func(openCosts) float64) row {
		const added = (comparedPartitions - 1) * perPartition
		return ratioRow(what, unit, goal, "tierfs", (of(compared[0])-of(small[0]))/added, lastRelease, (of(compared[1])-of(small[1]))/added)
	}
	pause := func(partitions int, c []openCosts) row {
		what := fmt.Sprintf("Pause of a takeover with %d open remote segments", partitions*perPartition)
		return row{what: what, unit: "ms", left: "tierfs", lefts: c[0].appends, right: lastRelease, rights: c[1].appends}
	}
	rows := []row{
		perSegment("Heap per open remote segment", "bytes", "", func(c openCosts) float64 { return c.heap }),
		perSegment("Descriptors per open remote segment", "descriptors", "", func(c openCosts) float64 { return c.descriptors }),
		pause(1, small),
		pause(comparedPartitions, compared),
		perSegment("Pause per 1,000 further segments", "ms", "at most 0.2", func(c openCosts) float64 { return 1000 * median(c.appends) }),
	}

	partitions := max(1, min(b.segments/perPartition, yearPartitions))
	large, err := measureOpen(ctx, partitions, b)
	if err != nil {
		return rows, err
	}
	c, what := large[0], fmt.Sprintf("mount with %d open remote segments: ", partitions*perPartition)
	return append(rows,
		row{what: what + "heap", unit: "MiB", lefts: []float64{c.heap / (1 << 20)}},
		row{what: what + "peak RSS", unit: "MiB", lefts: []float64{c.peak}},
		row{what: what + "descriptors", unit: "descriptors", lefts: []float64{c.descriptors}},
		row{what: what + "pause of a takeover", unit: "ms", lefts: c.appends},
		row{what: what + "the same, for an evicted segment", unit: "ms", lefts: c.stats}), nil
}

// measureOpen mounts one volume with each version in turn.
func measureOpen(ctx context.Context, partitions int, versions ...bench) (all []openCosts, err error) {
	path := filepath.Join(versions[0].root, fmt.Sprint("open-", partitions))
	disk := coldDisk{image: path + ".image", path: path}
	defer func() { err = errors.Join(err, disk.unmount(), os.Remove(disk.image)) }()
	backingDir, bucket := filepath.Join(path, "data"), filepath.Join(path, "bucket")
	if err := disk.seed(ctx, backingDir, bucket, partitions); err != nil {
		return nil, err
	}
	if err := disk.mount(ctx); err != nil {
		return nil, err
	}

	for _, b := range versions {
		d, err := daemon.New(daemon.Options{
			Binary: b.binary, Dir: path + "-daemon", BackingDir: backingDir, Mount: writebackSetting, Settings: rig.FS(bucket).Settings,
		})
		if err != nil {
			return nil, err
		}
		var c openCosts
		if err := joined(c.measure(ctx, d, b.rounds), d.Close()); err != nil {
			return nil, err
		}
		fmt.Fprintf(os.Stderr, "%d open segments: %.0f\n", partitions*perPartition, c)
		all = append(all, c)
	}
	return all, nil
}

func (c *openCosts) measure(ctx context.Context, d *daemon.Daemon, rounds int) (err error) {
	if err := d.Start(ctx); err != nil {
		return err
	}
	dirs, err := filepath.Glob(filepath.Join(d.Mountpoint(), "t-*"))
	if err != nil {
		return err
	}
	for some := range slices.Chunk(dirs, partitionsPerProcess) {
		p, startErr := startOpener(some)
		if startErr != nil {
			return startErr
		}
		defer func() { err = joined(err, p.Kill()) }()
	}

	c.heap, err = d.LiveHeap(ctx)
	if err != nil {
		return err
	}
	c.descriptors, err = d.Metric(ctx, "process_open_fds")
	if err != nil {
		return err
	}

	for round := range rounds {
		peak, err := memoryOf(d, daemon.Serves, "VmHWM")
		if err != nil {
			return err
		}
		c.peak = max(c.peak, peak)

		if err := c.takeOver(d, dirs[round%len(dirs)]); err != nil {
			return err
		}
		if err := d.TakenOver(ctx, uint64(round+1)); err != nil {
			return err
		}
		if _, err := d.Do(ctx, "evict", "--all", d.Mountpoint()); err != nil { // waits for the scan
			return err
		}
	}
	return nil
}

// takeOver kills the daemon, and times the first requests for a partition.
func (c *openCosts) takeOver(d *daemon.Daemon, dir string) error {
	logs, err := filepath.Glob(filepath.Join(dir, "*.log"))
	if err != nil || len(logs) != perPartition+1 {
		return errors.Join(fmt.Errorf("%s has %d segments", dir, len(logs)), err)
	}
	active, err := os.OpenFile(logs[perPartition], os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer active.Close()

	if _, err := d.KillRole(daemon.Serves); err != nil {
		return err
	}
	began := time.Now()
	_, err = active.WriteString("x")
	if err := errors.Join(err, active.Sync()); err != nil {
		return err
	}
	c.appends = append(c.appends, 1000*time.Since(began).Seconds())

	err = unix.Statx(unix.AT_FDCWD, logs[0], unix.AT_STATX_FORCE_SYNC, unix.STATX_SIZE, new(unix.Statx_t))
	c.stats = append(c.stats, 1000*time.Since(began).Seconds())
	return errors.Join(err, active.Truncate(0))
}

// startOpener starts a process that has the segments in dirs open until it is killed.
func startOpener(dirs []string) (*child.Process, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(self, append([]string{"opener"}, dirs...)...)
	cmd.Stderr = os.Stderr
	ready, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	p, err := child.Start(cmd)
	if err != nil {
		return nil, err
	}
	if _, err := io.ReadFull(ready, make([]byte, 1)); err != nil {
		return nil, errors.Join(fmt.Errorf("open the segments: %w", err), p.Kill())
	}
	return p, nil
}

// opener is what such a process does.
func opener(dirs []string) error {
	for _, dir := range dirs {
		files, err := os.ReadDir(dir)
		if err != nil {
			return err
		}
		for _, file := range files {
			if err := openAsKafka(filepath.Join(dir, file.Name())); err != nil {
				return fmt.Errorf("%s/%s: %w", dir, file.Name(), err)
			}
		}
	}
	fmt.Println()
	for {
		_ = unix.Pause() // the runtime's own signals end the call too
	}
}

// openAsKafka keeps a descriptor of a segment, or a mapping of an index.
func openAsKafka(path string) error {
	fd, err := unix.Open(path, unix.O_RDWR, 0)
	if err != nil || filepath.Ext(path) == ".log" {
		return err
	}
	_, err = unix.Mmap(fd, 0, os.Getpagesize(), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	return errors.Join(err, unix.Close(fd))
}
