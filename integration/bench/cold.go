package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/objstore"
)

const (
	randomRead  = 64 << 10
	coldChunk   = 8 << 20 // the default of cache.chunk_size
	scanned     = 4       // segments of a scan
	scanWorkers = 16      // parallel raw GETs
	scanLatency = 30 * time.Millisecond
)

// coldRun reads each segment of a fully evicted volume once, and fetches the same objects with GETs
// through the same client.
type coldRun struct {
	b     bench
	v     *volume
	link  *proxy.Link
	raw   objstore.Store
	paths []string // segments that have not been read
	keys  []string // of all objects
}

// latencies are those of the stores that cold reads are measured with.
var latencies = []time.Duration{0, scanLatency, 100 * time.Millisecond}

// coldRows compares cold reads with ranged GETs of the store.
func coldRows(ctx context.Context, b bench) ([]row, error) {
	return b.withColdRun(ctx, "cold", (len(latencies)+scanned)*(b.rounds+1)+1, func(c *coldRun) (rows []row, err error) {
		for _, latency := range latencies {
			r, err := c.random(ctx, latency)
			if err != nil {
				return rows, err
			}
			rows = append(rows, r)
		}
		r, err := c.scan(ctx)
		return append(rows, r), err
	})
}

// withColdRun returns the rows that are measured on a volume of the given number of evicted
// segments.
func (b bench) withColdRun(ctx context.Context, name string, segments int, rows func(*coldRun) ([]row, error)) (_ []row, err error) {
	server, link, stop, err := b.behindLink(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, stop()) }()
	c := &coldRun{b: b, link: link}
	c.v, err = newVolume(filepath.Join(b.root, name))
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, c.v.unmount()) }()
	names, err := c.v.fill("cold-0", segments, 1, piece)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		c.paths = append(c.paths, filepath.Join(c.v.backingDir, name))
	}
	if err := c.evicted(ctx, server); err != nil {
		return nil, err
	}
	return rows(c)
}

// evicted mounts the volume, evicts it, and opens the store for raw GETs.
func (c *coldRun) evicted(ctx context.Context, server *s3Server) (err error) {
	const settings = "[cache]\nsize = \"16 GiB\"\nsize_percent = 90\n"
	store := server.at(c.link.Endpoint)
	if err := c.v.mount(ctx, c.b, store, "layout = \"kafka\"", settings); err != nil {
		return err
	}
	if _, err := c.v.d.Do(ctx, "evict", "--all", c.v.backingDir); err != nil {
		return err
	}
	objects, err := store.Objects("", ".log")
	if err != nil {
		return err
	}
	for key := range objects {
		c.keys = append(c.keys, key)
	}
	slices.Sort(c.keys)
	if len(c.keys) != len(c.paths) {
		return fmt.Errorf("%d objects of %d segments", len(c.keys), len(c.paths))
	}
	c.raw, err = rawS3(ctx, c.link.Endpoint, server.bucket)
	return err
}

// take returns segments that were not read yet.
func (c *coldRun) take(n int) []string {
	out := c.paths[:n]
	c.paths = c.paths[n:]
	return out
}

// random times reads of 64 KiB, one in each chunk of a segment, while nothing else is fetched.
func (c *coldRun) random(ctx context.Context, latency time.Duration) (row, error) {
	c.link.Latency(latency)
	mount := side{name: "mount", run: func(ctx context.Context) (float64, error) {
		f, err := os.Open(c.take(1)[0])
		if err != nil {
			return 0, err
		}
		defer f.Close()
		if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM); err != nil { // one READ for one read
			return 0, err
		}
		return inChunks(func(off int64) error {
			_, err := f.ReadAt(make([]byte, randomRead), off)
			return err
		}, func() error { return quiet(ctx, c.v.d) })
	}}
	get := side{name: "raw GET", run: func(ctx context.Context) (float64, error) {
		key := c.keys[rand.IntN(len(c.keys))]
		return inChunks(func(off int64) error { return c.get(ctx, key, off, make([]byte, randomRead)) }, func() error { return nil })
	}}
	return compare(ctx, c.b.rounds, fmt.Sprintf("cold random reads of 64 KiB, store at %v", latency), "ms", "at most 1.3, and 2 ms", mount, get)
}

// inChunks reads in each chunk of a segment, in random order, and returns the median time in
// milliseconds.
func inChunks(read func(off int64) error, after func() error) (float64, error) {
	chunks := rand.Perm(piece * 16 << 10 / coldChunk)
	return timed(len(chunks), func(n int) error { return read(inChunk(chunks[n])) }, func(int) error { return after() })
}

// inChunk is an offset somewhere in a chunk, but not near its borders.
func inChunk(k int) int64 {
	return int64(k)*coldChunk + coldChunk/2 + rand.Int64N(coldChunk/4)/4096*4096
}

// timed calls do n times and returns the median time in milliseconds. The time of after is not
// counted.
func timed(n int, do, after func(n int) error) (float64, error) {
	var took []float64
	for i := range n {
		began := time.Now()
		if err := do(i); err != nil {
			return 0, err
		}
		took = append(took, milliseconds(time.Since(began)))
		if err := after(i); err != nil {
			return 0, err
		}
	}
	return median(took), nil
}

// get is one ranged GET.
func (c *coldRun) get(ctx context.Context, key string, off int64, p []byte) error {
	r, err := c.raw.GetRange(ctx, key, off, int64(len(p)))
	if err != nil {
		return err
	}
	_, err = io.ReadFull(r, p)
	return joined(err, r.Close())
}

// scan compares reading whole segments, which tierfs writes to its cache, with fetching the objects
// into files by raw GETs. The raw GETs use tierfs' chunk size.
func (c *coldRun) scan(ctx context.Context) (row, error) {
	c.link.Latency(scanLatency)
	mount := side{name: "mount", run: func(ctx context.Context) (float64, error) {
		rate, err := readAll(c.take(scanned))
		return rate, joined(err, quiet(ctx, c.v.d))
	}}
	get := side{name: "raw GETs", run: func(ctx context.Context) (float64, error) { return c.fetch(ctx, c.keys[:scanned]) }}
	return compare(ctx, c.b.rounds, fmt.Sprintf("cold scan of %d segments, store at %v", scanned, scanLatency), "MiB/s", "0.75 (aim 0.9)", mount, get)
}

// readAll reads files to their ends, and returns MiB/s.
func readAll(paths []string) (float64, error) {
	var size int64
	buf := make([]byte, 1<<20)
	began := time.Now()
	for _, path := range paths {
		f, err := os.Open(path)
		if err != nil {
			return 0, err
		}
		n, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, struct{ io.Reader }{f}, buf)
		size += n
		if err := joined(err, f.Close()); err != nil {
			return 0, err
		}
	}
	return float64(size) / (1 << 20) / time.Since(began).Seconds(), nil
}

// fetch brings objects to disk, and returns MiB/s.
func (c *coldRun) fetch(ctx context.Context, keys []string) (rate float64, err error) {
	dir, err := os.MkdirTemp(c.b.root, "fetched-")
	if err != nil {
		return 0, err
	}
	defer func() { err = joined(err, os.RemoveAll(dir)) }()
	began := time.Now()
	var size int64
	var all sync.WaitGroup
	slots := make(chan struct{}, scanWorkers)
	failed := make(chan error, 1000)
	for i, key := range keys {
		info, err := c.raw.Head(ctx, key)
		if err != nil {
			return 0, err
		}
		f, err := os.Create(filepath.Join(dir, fmt.Sprint(i)))
		if err != nil {
			return 0, err
		}
		defer f.Close()
		size += info.Size
		for off := int64(0); off < info.Size; off += coldChunk {
			slots <- struct{}{}
			all.Go(func() {
				defer func() { <-slots }()
				p := make([]byte, min(coldChunk, info.Size-off))
				err := c.get(ctx, key, off, p)
				if err == nil {
					_, err = f.WriteAt(p, off)
				}
				failed <- err
			})
		}
	}
	all.Wait()
	close(failed)
	for e := range failed {
		err = errors.Join(err, e)
	}
	return float64(size) / (1 << 20) / time.Since(began).Seconds(), err
}
