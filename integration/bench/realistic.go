package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

const (
	realisticSegments = 16 // of 64 MiB
	tailReaders       = 4
)

// realisticRows measures cold reads from a store with a long tail of latencies and a limited
// bandwidth per connection.
func realisticRows(ctx context.Context, b bench) ([]row, error) {
	return b.withColdRun(ctx, "realistic", b.scaled(realisticSegments), func(c *coldRun) ([]row, error) {
		c.link.Follow(proxy.Realistic())
		time.Sleep(6 * time.Second) // the clients close their idle connections, which have no limit
		scans, err := c.realisticScans(ctx)
		if err != nil {
			return nil, err
		}
		tails, err := c.tailLatency(ctx)
		return append(scans, tails...), err
	})
}

// realisticScans compares one fio reader with the best number of parallel raw GETs.
func (c *coldRun) realisticScans(ctx context.Context) ([]row, error) {
	gets, err := fastestGETs(ctx, c.raw, c.objects)
	if err != nil {
		return nil, err
	}
	cold := side{name: "mount", goal: "0.85", run: func(ctx context.Context) (float64, error) {
		if err := dropCaches(ctx, c.v.d); err != nil {
			return 0, err
		}
		return scanJob(ctx, c.paths)
	}}
	floor := side{name: "floor (a cached scan during the same download)", run: func(ctx context.Context) (float64, error) {
		return c.cachedDuringDownload(ctx, gets)
	}}
	return compareAll(ctx, c.b.rounds, "fio, sequential scan, store with slow outliers and 80 MiB/s per connection", "MiB/s", cold, floor, gets)
}

// cachedDuringDownload returns the rate at which both a download and a scan of as many bytes
// finish, if the scan finds its chunk files in the page cache. A cold scan on the same cores does
// all of that work, and also writes the chunk files.
func (c *coldRun) cachedDuringDownload(ctx context.Context, download side) (float64, error) {
	for range 2 { // the first pass fills the chunk cache, and the second the page cache of its files
		if _, err := readAll(c.paths); err != nil {
			return 0, err
		}
		if err := quiet(ctx, c.v.d); err != nil {
			return 0, err
		}
		for _, path := range c.paths {
			if err := rig.DropFile(path); err != nil {
				return 0, err
			}
		}
	}
	began := time.Now()
	var other errgroup.Group
	other.Go(func() error {
		_, err := download.run(ctx)
		return err
	})
	_, err := readAll(c.paths)
	err = joined(err, other.Wait())
	return readRate(c.objects, began), err
}

// tailLatency compares the p99.5 of cold random reads with their median, and counts their GETs. The
// reads of all rounds form one sample.
func (c *coldRun) tailLatency(ctx context.Context) ([]row, error) {
	var mount, raw []float64
	gets := 0.0
	for range c.b.rounds {
		if err := dropCaches(ctx, c.v.d); err != nil {
			return nil, err
		}
		before, err := c.v.d.Metric(ctx, "tierfs_store_requests_total", "op", "get")
		if err != nil {
			return nil, err
		}
		took, err := c.randomPass(func(i int, off int64) error { return readBlock(c.paths[i], off) })
		if err = joined(err, quiet(ctx, c.v.d)); err != nil {
			return nil, err
		}
		after, err := c.v.d.Metric(ctx, "tierfs_store_requests_total", "op", "get")
		if err != nil {
			return nil, err
		}
		mount = append(mount, took...)
		gets = gets + after - before
		took, err = c.randomPass(func(i int, off int64) error { return c.get(ctx, c.keys[i], off, randomRead) })
		if err != nil {
			return nil, err
		}
		raw = append(raw, took...)
	}
	tail := func(what, goal string, took []float64) row {
		slices.Sort(took)
		return row{what: fmt.Sprintf("%d %s of 64 KiB, store with slow outliers", len(took), what), unit: "ms", goal: goal,
			left: "p99.5", right: "median", lefts: []float64{took[len(took)*995/1000]}, rights: []float64{median(took)}}
	}
	return []row{tail("cold random reads", "at most 4", mount), tail("raw GETs", "", raw), {
		what: "requests for those cold random reads", unit: "requests", goal: "at most 1.05",
		left: "GETs", right: "reads", lefts: []float64{gets}, rights: []float64{float64(len(mount))},
	}}, nil
}

// randomPass reads twice in each chunk, in random order, and returns the times in milliseconds. The
// reads are too far apart to look sequential, and too few for tierfs to fetch the rest of a chunk.
func (c *coldRun) randomPass(read func(segment int, off int64) error) ([]float64, error) {
	const perSegment = 2 * segmentBytes / coldChunk
	took := make([]float64, len(c.paths)*perSegment)
	var readers errgroup.Group
	readers.SetLimit(tailReaders)
	for _, n := range rand.New(rand.NewPCG(1, 2)).Perm(len(took)) {
		readers.Go(func() error {
			began := time.Now()
			err := read(n/perSegment, int64(n%perSegment)*coldChunk/2+coldChunk/4)
			took[n] = milliseconds(time.Since(began))
			return err
		})
	}
	return took, readers.Wait()
}

// readBlock reads randomRead bytes of a file with one READ request.
func readBlock(path string, off int64) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM); err != nil {
		return err
	}
	_, err = f.ReadAt(make([]byte, randomRead), off)
	return err
}
