package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// largeRows has the rows of scaleRows, and those of a backlog of a fifth as many segments.
func largeRows(ctx context.Context, b bench) ([]row, error) {
	rows, err := scaleRows(ctx, b)
	if err != nil {
		return rows, err
	}
	segments := b.segments / 20 * 4 // the same number in each of four partitions
	took, peak, err := evictAll(ctx, b, segments)
	if err != nil {
		return rows, err
	}
	what := fmt.Sprintf("`evict --all` of %d local segments of 16 KiB: ", segments)
	return append(rows,
		row{what: what + "time per segment", unit: "ms", lefts: []float64{1000 * took.Seconds() / float64(segments)}},
		row{what: what + "peak RSS", unit: "MiB", lefts: []float64{peak}}), nil
}

// evictAll uploads and evicts the given number of segments in four partitions. peak is in MiB.
func evictAll(ctx context.Context, b bench, segments int) (took time.Duration, peak float64, err error) {
	const partitions = 4
	v, err := newVolume(filepath.Join(b.root, "evict-all"))
	if err != nil {
		return 0, 0, err
	}
	bucket, err := b.bucket()
	if err != nil {
		return 0, 0, err
	}
	defer func() { err = errors.Join(err, v.unmount(), os.RemoveAll(v.backingDir), os.RemoveAll(bucket)) }()
	for n := range partitions {
		if _, err := v.fill(fmt.Sprint("big-", n), segments/partitions, 1, 1); err != nil {
			return 0, 0, err
		}
	}
	unix.Sync()
	began := time.Now() // uploads begin with the mount
	if err := v.mount(ctx, b, rig.FS(bucket), "", ""); err != nil {
		return 0, 0, err
	}
	output, err := v.d.Do(ctx, "evict", "--all", v.backingDir)
	if err != nil {
		return 0, 0, err
	}
	took = time.Since(began)
	evicted, err := v.d.Metric(ctx, "tierfs_evictions_total")
	if err != nil {
		return 0, 0, err
	}
	if int(evicted) != segments {
		return 0, 0, fmt.Errorf("%v of %d segments were evicted:\n%s", evicted, segments, output)
	}
	peak, err = memoryOf(v.d, daemon.Serves, "VmHWM")
	return took, peak, err
}
