package main

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/tierfs/tierfs/integration/internal/rig"
)

// diskFastRows compares the rate of a backlog on this machine's own disk with that of the last
// release.
func diskFastRows(ctx context.Context, b bench) ([]row, error) {
	released, err := b.ofLastRelease(ctx)
	if err != nil {
		return nil, err
	}
	rate, err := compare(ctx, b.rounds, "A backlog's rate on a fast disk", "MiB/s", "at least 0.95",
		side{name: "tierfs", run: b.uploadFromDisk}, side{name: lastRelease, run: released.uploadFromDisk})
	return []row{rate}, err
}

// uploadFromDisk uploads a new volume that is not in the page cache, and returns the MiB/s.
func (b bench) uploadFromDisk(ctx context.Context) (_ float64, err error) {
	root := filepath.Join(b.root, "fast")
	v, err := newVolume(root)
	if err != nil {
		return 0, err
	}
	defer func() { err = joined(err, os.RemoveAll(root)) }()

	const segments, times, size = 8, 16, 4 << 20
	batches := jsonBatches(size, jsonBatchSize, nil)
	partitions := []string{"big-0", "big-1"}
	for _, partition := range partitions {
		if _, err := v.fillWith(partition, segments, b.scaled(times), batches); err != nil {
			return 0, err
		}
	}
	if err := rig.DropPages(v.backingDir); err != nil {
		return 0, err
	}

	s := startSink()
	defer s.Close()
	if err := v.mountEncoded(ctx, b, sinkStore(s.URL)); err != nil {
		return 0, err
	}
	defer func() { err = joined(err, v.unmount()) }()

	began := time.Now()
	nearlyAll := int64(len(partitions)*segments*b.scaled(times)*size) * 95 / 100
	err = until(ctx, 5*time.Millisecond, func() (bool, error) { return s.discarded.Load() >= nearlyAll, nil })
	return float64(nearlyAll>>20) / time.Since(began).Seconds(), err
}
