package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/objstore"
)

const (
	randomRead    = 64 << 10
	coldChunk     = 8 << 20 // the default of cache.chunk_size
	scanned       = 4       // segments of a scan
	scanWorkers   = 16      // parallel raw GETs
	discardBuffer = 128 << 10
	scanLatency   = 30 * time.Millisecond
)

// storeSpeed is the timing of one request to a store.
type storeSpeed struct {
	latency time.Duration
	mib     int // per second
}

// usualSpeed returns the speed of a cloud store in the broker's region.
func usualSpeed() storeSpeed { return storeSpeed{scanLatency, 80} }

func (s storeSpeed) String() string {
	return fmt.Sprintf("%d ms, %d MiB/s per request", s.latency.Milliseconds(), s.mib)
}

func (s storeSpeed) apply(links ...*proxy.Link) {
	for _, link := range links {
		link.Latency(s.latency)
		link.PerRequest(s.mib << 20)
	}
}

// coldRun is a volume whose segments are all evicted, and a client for raw GETs of the same
// objects.
type coldRun struct {
	b       bench
	v       *volume
	link    *proxy.Link
	bucket  string
	store   rig.Store
	raw     objstore.Store
	paths   []string         // of the segments
	keys    []string         // of their objects
	objects map[string]int64 // sizes by key
}

// These are the layouts that the benchmarks mount, as values of mount.layout.
const (
	genericLayout = "generic"
	kafkaLayout   = "kafka"
)

// coldData describes the segments of a coldRun.
type coldData struct {
	layout           string
	segments, pieces int // pieces is the size of each segment
}

// withColdSegments calls rows with a new coldRun, whose link is still at full speed.
func (b bench) withColdSegments(ctx context.Context, name string, data coldData, rows func(*coldRun) ([]row, error)) (_ []row, err error) {
	server, link, stop, err := b.behindLink(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, stop()) }()
	c := &coldRun{b: b, link: link, bucket: server.bucket}
	c.v, err = newVolume(filepath.Join(b.root, name))
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, c.v.unmount()) }()
	names, err := c.v.fill("cold-0", data.segments, data.pieces, piece)
	if err != nil {
		return nil, err
	}
	past := time.Now().Add(-time.Hour) // the generic layout seals only files that have been quiet
	for _, name := range names {
		path := filepath.Join(c.v.backingDir, name)
		if err := os.Chtimes(path, past, past); err != nil {
			return nil, err
		}
		c.paths = append(c.paths, path)
	}
	if err := c.evicted(ctx, server, data.layout); err != nil {
		return nil, err
	}
	return rows(c)
}

// evicted mounts the volume with the default settings, evicts it, and opens the store for raw GETs.
func (c *coldRun) evicted(ctx context.Context, server *s3Server, layout string) (err error) {
	c.store = server.at(c.link.Endpoint)
	if err := c.v.mount(ctx, c.b, c.store, fmt.Sprintf("layout = %q", layout), ""); err != nil {
		return err
	}
	if _, err := c.v.d.Do(ctx, "evict", "--all", c.v.backingDir); err != nil {
		return err
	}
	c.objects, err = c.store.Objects("", ".log")
	if err != nil {
		return err
	}
	c.keys = slices.Sorted(maps.Keys(c.objects))
	if len(c.keys) != len(c.paths) {
		return fmt.Errorf("%d objects of %d segments", len(c.keys), len(c.paths))
	}
	c.raw, err = rawS3(ctx, c.link.Endpoint, server.bucket)
	return err
}

// inChunk is an offset somewhere in a chunk, but not near its borders.
func inChunk(k int) int64 {
	return int64(k)*coldChunk + coldChunk/2 + rand.Int64N(coldChunk/4)/4096*4096
}

// timed calls do n times and returns the median time in milliseconds.
func timed(n int, do func(n int) error) (float64, error) {
	var took []float64
	for i := range n {
		began := time.Now()
		if err := do(i); err != nil {
			return 0, err
		}
		took = append(took, milliseconds(time.Since(began)))
	}
	return median(took), nil
}

// get sends one ranged GET, and discards the response.
func (c *coldRun) get(ctx context.Context, key string, off, size int64) error {
	r, err := c.raw.GetRange(ctx, key, off, size)
	if err != nil {
		return err
	}
	return joined(discard(r, size, make([]byte, min(size, discardBuffer))), r.Close())
}

// rawGETs downloads objects with parallel GETs of one chunk each, and discards them. objects maps
// keys to sizes.
func rawGETs(store objstore.Store, objects map[string]int64, workers int) side {
	return readingSide(fmt.Sprint(workers, " raw GETs"), objects, func(ctx context.Context) error {
		return getAll(ctx, store, objects, workers, discardBuffer, discard)
	})
}

func discard(r io.Reader, _ int64, buffer []byte) error {
	_, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, r, buffer)
	return err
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
