package chunkcache

import (
	"container/list"
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dgraph-io/ristretto/v2"
	"golang.org/x/time/rate"
)

// Cache is a cache of objects' bytes on a local disk. All methods may be called in parallel.
//
// Lock order: Cache.mu, then load.mu. Neither is held during I/O.
type Cache struct {
	opts    Options
	log     *slog.Logger
	disk    disk
	memory  *ristretto.Cache[uint64, any] // *table by the object's hash, *sums by nonce
	scratch sync.Pool                     // *[blockSize]byte
	buffers buffers

	lingerTime    time.Duration // the constant, but in tests
	writingDirect chan struct{} // has an element for each file that is being written past the page cache

	badBytes rate.Sometimes // limits the log lines about bytes that fail their check: a damaged object is read again and again

	ctx        context.Context // ends with the cache
	cancel     context.CancelFunc
	wg         sync.WaitGroup // every goroutine of the cache
	walkDone   chan struct{}  // closed when the directory has been read
	trimWanted chan struct{}  // wakes housekeep for a trim

	hits, misses     atomic.Uint64
	waiting, readers atomic.Int64
	closing          atomic.Bool
	toDisk           atomic.Int64 // bytes of the files that are being written, whether they have lingered or not

	mu       sync.Mutex // guards all that follows
	freed    *sync.Cond // signalled when a file was removed or a directory scanned, and when the last reader has left a cache that is being closed
	closed   bool
	walked   bool // walkDone is closed
	objects  map[hash]*object
	byKey    map[string]*object // of those in objects that have been read
	nonce    uint64
	scanning int              // directories that are being scanned
	found    []*extent        // on the disk; nil after the start
	scanned  map[hash]string  // directories that have been or are being scanned; nil after the start
	access   map[uint64]int64 // the access table of the last run; nil after the start

	queues                         [classes]list.List // of *extent
	busy, busyBackground           int                // running fetches, and the background ones among them
	busyBytes, busyBackgroundBytes int64
	busySweep                      int       // running fetches that are foreseen or sending
	lastSweep                      time.Time // when the last one of them began
	room                           room
	bucket                         bucket
	thrash                         thrash
	space                          space
	lru                            lru // of extents that are stored and have been read
	cold, coldDone                 lru // the same of cold readers; those of which they have reached the end
	unread, coldUnread             lru // stored and read ahead, but not read yet; the same of cold readers
	held                           lru // of extents that are only in memory
	coldBytes                      int64
	backfills                      backfills
	aheadBytes, coldAheadBytes     int64
	writing                        int64
	lingering                      int64 // bytes that wait for their reader, or are written after that
	heldBytes                      int64
	open                           []*extent // those with an open file, for evictFile
	hand                           int
	failing                        bool // the disk
	retryAt                        time.Time
}

// New returns a cache in the directory o.Dir. The extents of earlier runs there are found in the background, and used as soon as they
// are. If the directory is unusable, reads go past it, and the log says so.
func New(o Options) (*Cache, error) {
	o = o.withDefaults()
	if err := o.validate(); err != nil {
		return nil, fmt.Errorf("chunk cache: %w", err)
	}
	c := &Cache{
		opts: o, log: o.Log, disk: disk{o.Dir},
		walkDone: make(chan struct{}), trimWanted: make(chan struct{}, 1),
		bucket:  newBucket(o.Bandwidth, time.Now()),
		objects: map[hash]*object{}, byKey: map[string]*object{}, scanned: map[hash]string{},
		backfills: backfills{}, badBytes: rate.Sometimes{Interval: time.Minute},
		lingerTime: lingerTime, writingDirect: make(chan struct{}, directWrites),
		room: room{limit: o.Buffers}, buffers: buffers{limit: o.Buffers},
	}
	if c.log == nil {
		c.log = slog.New(slog.DiscardHandler)
	}
	var seed [8]byte
	rand.Read(seed[:])
	c.nonce = binary.LittleEndian.Uint64(seed[:])
	c.scratch.New = func() any { return new([blockSize]byte) }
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
	c.wg.Go(c.walk)
	c.wg.Go(c.housekeep)
	return c, nil
}

// Stats returns the figures of the cache. At the start, files count when their directory has been read.
func (c *Cache) Stats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	again := c.thrash.lastHour(time.Now())
	wanted := int64(0)
	if again.missing > 0 {
		wanted = c.space.budget + again.missing
	}
	return Stats{
		Refetched: again.refetched, Wanted: wanted,
		Bytes: c.space.used, Budget: c.space.budget, Chunks: c.space.files,
		Hits: c.hits.Load(), Misses: c.misses.Load(), Waiting: int(c.waiting.Load()), Degraded: c.failing,
	}
}

// Close ends every fetch and every read with ErrClosed, waits for them and for all goroutines of the cache, saves the access table
// and closes all files. The first call returns the error of saving; later calls wait as well and return nil.
func (c *Cache) Close() error {
	c.mu.Lock()
	first := !c.closed
	c.closed = true
	c.closing.Store(true)
	c.cancel()
	for k := range c.queues {
		for c.queues[k].Len() > 0 {
			c.abort(c.queues[k].Front().Value.(*extent), ErrClosed)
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
	for _, e := range c.open {
		e.file.close()
		e.file, e.slot = nil, 0
	}
	c.open = nil
	for c.held.last != nil {
		c.release(c.held.last)
	}
	c.memory.Close()
	c.buffers.drop()
	if !c.walked {
		return nil // only part of the directory has been read: the last table is more complete
	}
	return c.saveAccess()
}
