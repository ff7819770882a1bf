package chunkcache

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dgraph-io/ristretto/v2"
	"golang.org/x/time/rate"

	"github.com/tierfs/tierfs/chunkcache/internal/chunkfile"
	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
	"github.com/tierfs/tierfs/chunkcache/internal/scan"
	"github.com/tierfs/tierfs/chunkcache/internal/sched"
	"github.com/tierfs/tierfs/chunkcache/internal/space"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/metrics/status"
)

// Cache caches the data of objects on a local disk. Its methods are safe for concurrent use.
//
// The lock order is Cache.mu, then load.mu. Neither lock is held during I/O.
type Cache struct {
	opts    Options // immutable; the parts have the current limits
	log     *slog.Logger
	disk    *chunkfile.Dir
	memory  *ristretto.Cache[uint64, any] // *table by object hash, *fileChecksums by nonce
	health  diskHealth
	buffers buffers
	monitor storeMonitor

	writingDirect chan struct{} // a semaphore for writes with O_DIRECT

	// badBytes limits the log lines about data that fails verification, because a corrupt object is
	// read repeatedly.
	badBytes rate.Sometimes

	ctx        context.Context // canceled by Close
	cancel     context.CancelFunc
	wg         sync.WaitGroup // all goroutines of the cache
	walkDone   chan struct{}  // closed when the directory has been scanned
	trimWanted signal         // wakes housekeep for a trim

	hits, misses     atomic.Uint64
	waiting, readers atomic.Int64
	closing          atomic.Bool
	throttled        atomic.Bool // the next fetch waits for the bucket

	mu sync.Mutex // guards all following fields
	// freed is signaled when a file has been removed or a directory has been scanned, and when the
	// last reader has left a cache that is being closed.
	freed    *sync.Cond
	closed   bool
	walked   bool // walkDone is closed
	objects  map[fetch.Hash]*object
	byKey    map[string]*object // the entries of objects that have been read
	nonce    uint64
	scanning int                   // the number of directory scans in progress
	found    []*space.Entry        // extents found on disk; nil after startup
	scanned  map[fetch.Hash]string // scans begun so far; nil after startup
	access   map[uint64]int64      // from the previous run; nil after startup

	readBytes, hitBytes int64 // see Stats

	// These parts make the decisions; see the package documentation.
	sched  *sched.Scheduler
	policy *scan.Policy
	space  *space.Ledger

	dispatchPending bool          // dispatchLater is running
	latency         time.Duration // of the latest fetch
	inMemory        space.List    // extents that are only in memory
	writing         int64
	lingering       int64 // bytes that wait in memory for their reader
	open            openFiles
}

// New returns a cache in the directory o.Dir. It scans the directory in the background, and uses
// the extents of earlier runs as soon as it finds them. If the directory is unusable, reads bypass
// it and an error is logged.
func New(o Options) (*Cache, error) {
	o = o.withDefaults()
	if err := o.validate(); err != nil {
		return nil, fmt.Errorf("chunk cache: %w", err)
	}
	c := &Cache{
		opts: o, log: o.Log,
		walkDone: make(chan struct{}), trimWanted: make(signal, 1),
		objects: map[fetch.Hash]*object{}, byKey: map[string]*object{}, scanned: map[fetch.Hash]string{},
		badBytes: rate.Sometimes{Interval: time.Minute}, writingDirect: make(chan struct{}, directWrites),
	}
	c.sched = sched.New(o.Concurrency, o.ChunkSize, o.Bandwidth, time.Now())
	c.policy = scan.NewPolicy(o.scanSettings(), &c.sched.Link)
	c.space = space.NewLedger(o.spaceLimits(), o.LowWatermarkPercent, o.ChunkSize)

	c.buffers.locked = linux.LocksWithoutLimit()
	c.monitor.objects = map[string]int{}
	c.opts.Store = monitoredStore{o.Store, &c.monitor}
	if c.log == nil {
		c.log = slog.New(slog.DiscardHandler)
	}
	c.health.log = c.log
	c.disk = chunkfile.NewDir(o.Dir, c.log)
	var seed [8]byte
	rand.Read(seed[:])
	c.nonce = binary.LittleEndian.Uint64(seed[:])
	c.freed = sync.NewCond(&c.mu)
	var err error
	c.memory, err = ristretto.NewCache(&ristretto.Config[uint64, any]{
		NumCounters: max(1000, 10*o.Memory/(4<<10)), MaxCost: o.Memory, BufferItems: 64,
	})
	if err != nil {
		return nil, fmt.Errorf("chunk cache: %w", err)
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.refreshBudget()
	c.refreshMemory()
	c.wg.Go(c.walk)
	c.wg.Go(c.housekeep)
	return c, nil
}

// Dir returns the descriptor of the cache directory. A caller can move the cache by pointing the
// descriptor at another directory with dup3(2). The cache then fetches again whatever it does not
// find there.
func (c *Cache) Dir() int { return c.opts.Dir }

// SetLimits replaces the limits. Running fetches continue. SetLimits returns once the cache has
// been trimmed to the new limits.
func (c *Cache) SetLimits(l Limits) {
	o := Options{Size: l.Size, SizePercent: l.SizePercent, MaxObjects: l.MaxObjects, Concurrency: l.Concurrency}.withDefaults()
	c.mu.Lock()
	c.space.SetLimits(o.spaceLimits())
	c.policy.KeepScans = l.KeepScans
	c.sched.SetLimits(o.Concurrency, l.Bandwidth, time.Now())
	c.dispatch()
	c.mu.Unlock()
	if c.refreshBudget() {
		c.trim()
	}
}

// SetFirstFetch changes Options.FirstFetch and Options.FirstAnswer for future reads.
func (c *Cache) SetFirstFetch(fetch, response int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.policy.FirstFetch, c.policy.FirstAnswer = fetch, min(response, fetch)
}

// Stats returns the cache's statistics. During startup, a file is counted once its directory has
// been scanned.
func (c *Cache) Stats() status.Cache {
	c.mu.Lock()
	defer c.mu.Unlock()
	again := c.space.Thrash.LastHour(time.Now())
	wanted := int64(0)
	if again.Missing > 0 {
		wanted = c.space.Budget + again.Missing
	}
	return status.Cache{
		RefetchedBytes: again.Refetched, WantedBytes: wanted, ReadBytes: c.readBytes, HitBytes: c.hitBytes,
		Bytes: c.space.Used, Budget: c.space.Budget, Chunks: c.space.Files,
		Hits: c.hits.Load(), Misses: c.misses.Load(), Waiting: int(c.waiting.Load()), Degraded: c.health.isFailing(),
	}
}

// Usage calls each for every object that has data in the cache. It passes the readable end of the
// key, in which _ may replace other characters, and the number of cached bytes.
func (c *Cache) Usage(each func(readable string, bytes int64)) {
	type use struct {
		dir   string
		bytes int64
	}
	c.mu.Lock()
	all := make([]use, 0, len(c.objects))
	for _, o := range c.objects {
		bytes := int64(0)
		for _, e := range o.extents {
			if e.state == stored || e.state == inMemory {
				bytes += e.Length()
			}
		}
		if bytes > 0 {
			all = append(all, use{o.dir, bytes})
		}
	}
	c.mu.Unlock()
	for _, u := range all {
		_, readable, _ := strings.Cut(u.dir, "-")
		each(readable, u.bytes)
	}
}

// Close ends all fetches and reads with ErrClosed, waits for them and for all goroutines of the
// cache, saves the access table and closes all files. The first call returns any error from saving
// the table. Later calls also wait, and return nil.
func (c *Cache) Close() error {
	c.mu.Lock()
	first := !c.closed
	c.closed = true
	c.closing.Store(true)
	c.cancel()
	for k := range fetch.NumClasses {
		for _, j := range c.sched.Queued(k) {
			c.abort(j.Owner.(*extent), ErrClosed)
		}
	}
	c.mu.Unlock()
	c.wg.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.readers.Load() > 0 {
		c.freed.Wait()
	}
	if !first {
		return nil
	}
	c.open.closeAll()
	for c.inMemory.Last != nil {
		c.release(c.inMemory.Last.Owner.(*extent))
	}
	c.memory.Close()
	c.buffers.drop()
	if !c.walked {
		return nil // after a partial scan, the previous table is more complete
	}
	return c.saveAccess()
}
