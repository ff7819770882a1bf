package chunkcache

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
	"github.com/tierfs/tierfs/chunkcache/internal/scan"
	"github.com/tierfs/tierfs/chunkcache/internal/space"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics"
)

// Reads return these errors. Test for them with errors.Is.
var (
	// ErrRange means that the requested range is not entirely within the object.
	ErrRange = errors.New("range outside the object")
	// ErrClosed means that the cache has been closed.
	ErrClosed = errors.New("chunk cache is closed")
)

// Object describes an immutable object in the store, with functions that determine how its data is
// divided and verified.
type Object struct {
	Key  string // must never be reused for other data
	Size int64  // in bytes

	// Get reads a range of an object that is stored in an encoded form. It has the contract of
	// GetRange, and sends its requests through store to Options.Store. Size and all positions
	// then refer to the decoded bytes, and the cache stores the decoded bytes. An error that
	// matches objstore.ErrChecksum counts as a failed Check. If Get is nil, the store is read
	// directly.
	Get func(ctx context.Context, store objstore.Store, off, n int64) (io.ReadCloser, error)
	// GetFrom replaces Get for an object whose bytes can be produced only from a batch boundary on.
	// batch is the last position at or before off that Index has returned, or 0. GetFrom can be
	// combined with LoadChecksums only if all of LoadChecksums.Starts are batch boundaries.
	GetFrom func(ctx context.Context, store objstore.Store, batch, off, n int64) (io.ReadCloser, error)
	// Index returns the positions at which batches start, in ascending order. It may omit batches.
	// With Check, the range between two positions is fetched as a whole, however long it is, and
	// reads of uncached data fail while Index fails. Without Check, the object is divided at
	// multiples of 4 KiB if Index is nil, returns no positions or fails.
	// Index may be slow. Its context ends with the cache, not with a reader.
	Index func(ctx context.Context) ([]int64, error)
	// Check verifies data, which begins at a batch boundary, and returns how many bytes are covered
	// by whole, valid batches. A partial batch at the end is not an error. On error, covered is the
	// start of the bad batch. Check is called concurrently. If it is nil, nothing is verified.
	Check func(data []byte) (covered int64, err error)
	// LoadChecksums loads the block checksums of an object that has no reliable checksums of its own, and
	// replaces Index and Check. It may be slow. While it fails, reads of uncached data fail too. If
	// it is nil, Index and Check are used.
	LoadChecksums func(ctx context.Context) (BlockChecksums, error)
	// Cold reports whether the reader must not displace the data of other readers, as the package
	// documentation explains. It is called only when the result matters, with no lock held, and
	// must not block. If it is nil, the reader is not cold.
	Cold func() bool
	// RandomAccess is set if the reader may read anywhere, unlike a broker, which reads
	// sequentially.
	RandomAccess bool
	// LowPriority is set if the reader's fetches must not delay those of a broker's reads. They
	// wait in a queue of their own, where they have no buffer.
	LowPriority bool
	// ReadsAll is set if the reader reads this object and the following ones completely, and no other reader will need
	// them soon. Its scan begins with the largest read-ahead, and bypasses the disk.
	ReadsAll bool
	// Next returns the object that a reader reads after this one, or false if the store has none.
	// It is called in the background, with no lock held, and must not block. It may be nil.
	Next func() (Object, bool)
	// Following returns the total size of the objects that a reader reads after this one, from which
	// the cache recognizes a large scan early. It is called like Next, and may be nil.
	Following func() int64
	// Label is the label for Metrics.Fetched, which counts fetched bytes.
	Label string

	forLookup   bool // set by Cache.Lookup
	forPrefetch bool // set by Cache.Prefetch
}

// Options are the settings of a cache. A zero field selects the default. Dir, Store, Bandwidth and
// ReadaheadMax have no default.
type Options struct {
	// Dir is a descriptor of the cache directory, which may have been opened with O_PATH. The
	// caller closes it after Close.
	Dir   int
	Store objstore.Store

	ChunkSize           int64         // in bytes; 1 to 64 MiB, a multiple of 4096
	Size                int64         // maximum bytes on disk
	SizePercent         int           // the same in percent of the disk; the smaller limit applies
	MaxObjects          int           // maximum number of files
	FirstFetch          int64         // minimum bytes in the GET for a read of up to 16 KiB
	FirstAnswer         int64         // how many of these must arrive before that read returns
	LowWatermarkPercent int           // a trim shrinks the cache to this share of the budget
	TrimMinInterval     time.Duration // between two trims, unless a fetch needs space immediately
	Concurrency         int           // maximum number of concurrent GETs
	Bandwidth           int64         // average bytes fetched per second; 0 for no limit
	ReadaheadMax        int           // in chunks; 0 disables read-ahead
	Memory              int64         // bytes for decoded indexes and chunk tables
	KeepScans           bool          // cache every scan that fits, at its first read
	// Buffers is the memory in bytes for data that is being fetched, waits for its reader, or is being
	// written.
	Buffers       int64
	BufferLimiter BufferLimiter // may be nil
	// Pacer makes the cache's writes yield to a broker on the same disk. Only a mount sets it.
	Pacer *diskpacer.Pacer

	Log     *slog.Logger
	Metrics *metrics.Cache // may be nil
}

// A BufferLimiter lowers Options.Buffers, down to two chunks, while the memory is needed elsewhere.
type BufferLimiter interface {
	// BufferLimit returns the limit in bytes. It is called every second with the size of the buffers.
	BufferLimit(size int64) int64
}

// defaultBuffers is the default of Options.Buffers.
const defaultBuffers = 128 << 20

func (o Options) withDefaults() Options {
	o.ChunkSize = cmp.Or(o.ChunkSize, 8<<20)
	o.Size = cmp.Or(o.Size, 4<<30)
	o.SizePercent = cmp.Or(o.SizePercent, 20)
	o.MaxObjects = cmp.Or(o.MaxObjects, 100_000)
	o.FirstFetch = cmp.Or(o.FirstFetch, 64<<10)
	o.FirstAnswer = min(cmp.Or(o.FirstAnswer, o.FirstFetch), o.FirstFetch)
	o.LowWatermarkPercent = cmp.Or(o.LowWatermarkPercent, 80)
	o.TrimMinInterval = cmp.Or(o.TrimMinInterval, 5*time.Second)
	o.Concurrency = cmp.Or(o.Concurrency, 16)
	o.Memory = cmp.Or(o.Memory, 64<<20)
	o.Buffers = cmp.Or(o.Buffers, defaultBuffers)
	return o
}

func (o Options) scanSettings() scan.Settings {
	return scan.Settings{
		ChunkSize: o.ChunkSize, FirstFetch: o.FirstFetch, FirstAnswer: o.FirstAnswer,
		ReadaheadMax: o.ReadaheadMax, KeepScans: o.KeepScans,
		HeaderRead: scan.HeaderPages * int64(os.Getpagesize()), LingerTime: scan.LingerTime,
	}
}

func (o Options) spaceLimits() space.Limits {
	return space.Limits{MaxBytes: o.Size, MaxPercent: o.SizePercent, MaxFiles: o.MaxObjects}
}

func (o Options) validate() error {
	switch {
	case o.Store == nil:
		return errors.New("no store")
	case o.ChunkSize < 0 || o.ChunkSize%fetch.PlainStep != 0 || o.ChunkSize > fetch.MaxChunkSize:
		return fmt.Errorf("chunk size %d is not a multiple of %d up to %d", o.ChunkSize, fetch.PlainStep, fetch.MaxChunkSize)
	case o.SizePercent < 0 || o.SizePercent > 100 || o.LowWatermarkPercent < 0 || o.LowWatermarkPercent > 100:
		return errors.New("a percentage is outside 1 to 100")
	case o.Size < 0 || o.MaxObjects < 0 || o.FirstFetch < 0 || o.FirstAnswer < 0 || o.Concurrency < 0 ||
		o.ReadaheadMax < 0 || o.Memory < 0 || o.Buffers < 0 || o.TrimMinInterval < 0 || o.Bandwidth < 0:
		return errors.New("a limit is negative")
	}
	return nil
}

// Limits are the options that may change while the cache is in use. They have the same meaning as
// in [Options].
type Limits struct {
	Size                    int64
	SizePercent, MaxObjects int
	Concurrency             int
	Bandwidth               int64
	KeepScans               bool
}
