package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

const (
	// fillRate is the rate at which a segment is filled, in bytes per second.
	fillRate = 256 << 20
	// fillBatch is the size of an append to the segment. Appends end inside a page.
	fillBatch = 250_000
	// metadataBatch is the size of an append to the metadata log.
	metadataBatch = 100
	// metadataInterval is the idle time between two appends to the metadata log. It is far shorter
	// than Kafka's, so that an append meets the worst moment of each round.
	metadataInterval = time.Millisecond
)

// metadataFsyncRows compares the longest fsync of KRaft's metadata log on a mount and in a plain
// directory on the same disk, while a segment of another partition is flushed. A small segment is
// entirely in the mount's write-back cache at the roll, whereas a part of a large one is already on
// the disk. That earlier write-back delays the metadata log too, so the last row measures the time
// before the roll.
func metadataFsyncRows(ctx context.Context, b bench) (rows []row, err error) {
	root := filepath.Join(b.root, "metadata-fsync")
	d, err := b.appendMount(ctx, filepath.Join(root, writeback), writeback)
	if d != nil {
		defer func() { err = joined(err, d.Close()) }()
	}
	if err != nil {
		return nil, err
	}
	for _, c := range []struct {
		phase, goal string
		mib         int
		run         func(segmentRoll, context.Context) (float64, error)
	}{
		{"flushed", "at most 3", 64, segmentRoll.duringFlush},
		{"flushed", "at most 3", 256, segmentRoll.duringFlush},
		{"written", "", 256, segmentRoll.duringFill},
	} {
		mib := b.scaled(c.mib)
		in := func(name, dir string) side {
			roll := segmentRoll{dir: dir, disk: root, bytes: mib << 20}
			return side{name: name, run: func(ctx context.Context) (float64, error) { return c.run(roll, ctx) }}
		}
		what := fmt.Sprintf("Longest fsync of Kafka's metadata log while another partition's segment of %d MiB is %s", mib, c.phase)
		native := in("native", filepath.Join(root, "native"))
		r, err := compare(ctx, b.rounds, what, "ms", c.goal, in("tierfs", d.Mountpoint()), native)
		if err != nil {
			return rows, err
		}
		rows = append(rows, r)
	}
	return rows, nil
}

// A segmentRoll fills and flushes one segment in a log directory.
type segmentRoll struct {
	dir   string // the log directory
	disk  string // a directory on the underlying file system
	bytes int    // of the segment
}

// duringFlush returns the longest fsync of the metadata log during the fsync of the full segment, in
// milliseconds.
func (s segmentRoll) duringFlush(ctx context.Context) (float64, error) {
	return s.withFiles(func(metadata, segment *os.File) (time.Duration, error) {
		if err := s.fill(ctx, segment); err != nil {
			return 0, err
		}
		return longestFsync(metadata, segment.Sync)
	})
}

// duringFill returns the longest fsync of the metadata log while the segment is being filled, in
// milliseconds.
func (s segmentRoll) duringFill(ctx context.Context) (float64, error) {
	return s.withFiles(func(metadata, segment *os.File) (time.Duration, error) {
		return longestFsync(metadata, func() error { return s.fill(ctx, segment) })
	})
}

// withFiles calls timed with a new metadata log and a new segment, and returns its result in
// milliseconds.
func (s segmentRoll) withFiles(timed func(metadata, segment *os.File) (time.Duration, error)) (ms float64, err error) {
	metadata, err := s.create("__cluster_metadata-0")
	if err != nil {
		return 0, err
	}
	defer func() { err = joined(err, s.remove(metadata)) }()
	segment, err := s.create("append-0")
	if err != nil {
		return 0, err
	}
	defer func() { err = joined(err, s.remove(segment)) }()
	_, err = appendAndSync(metadata) // the first fsync of a file also writes its directory
	if err != nil {
		return 0, err
	}
	took, err := timed(metadata, segment)
	return took.Seconds() * 1000, err
}

// create creates the first segment of a partition.
func (s segmentRoll) create(partition string) (*os.File, error) {
	dir := filepath.Join(s.dir, partition)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	return os.Create(filepath.Join(dir, "00000000000000000000.log"))
}

func (s segmentRoll) remove(f *os.File) error {
	err := f.Close()
	return joined(err, removeAndSync(f.Name(), s.disk))
}

// fill appends to the segment at fillRate.
func (s segmentRoll) fill(ctx context.Context, segment *os.File) error {
	batch := make([]byte, fillBatch)
	rand.Read(batch)
	began := time.Now()
	for written := 0; written < s.bytes; written += len(batch) {
		due := began.Add(time.Duration(written) * time.Second / fillRate)
		if err := pause(ctx, time.Until(due)); err != nil {
			return err
		}
		if _, err := segment.Write(batch); err != nil {
			return err
		}
	}
	return nil
}

// longestFsync appends to the metadata log until work has returned, and at least once. It returns
// the duration of the longest fsync.
func longestFsync(metadata *os.File, work func() error) (longest time.Duration, err error) {
	done := make(chan error, 1)
	go func() { done <- work() }()
	for {
		time.Sleep(metadataInterval)
		took, err := appendAndSync(metadata)
		longest = max(longest, took)
		if err != nil || len(done) > 0 {
			return longest, joined(err, <-done)
		}
	}
}

// appendAndSync appends a batch to the metadata log, and returns the duration of its fsync.
func appendAndSync(metadata *os.File) (time.Duration, error) {
	if _, err := metadata.Write(make([]byte, metadataBatch)); err != nil {
		return 0, err
	}
	began := time.Now()
	err := metadata.Sync()
	return time.Since(began), err
}
