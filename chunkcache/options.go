package chunkcache

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/objstore"
)

// Sentinels; test with errors.Is.
var (
	// ErrBadObject: the store gave bytes that Object.Check refuses, twice. The error names key and offset.
	ErrBadObject = errors.New("bad object")
	// ErrRange: the bytes asked for are not all inside the object.
	ErrRange = errors.New("range outside the object")
	// ErrClosed: the cache was closed.
	ErrClosed = errors.New("chunk cache is closed")
)

// Object is an immutable object of the store, with functions that say how its bytes are divided and checked.
type Object struct {
	Key  string // must never be used again for other bytes
	Size int64  // bytes

	// Get reads a range of an object whose bytes the store has in an encoded form. It has the
	// contract of GetRange, and sends its requests to store, which is Options.Store. Size and all
	// positions then refer to the decoded bytes, and the cache keeps those. An error that matches
	// objstore.ErrChecksum counts as a failed Check. If Get is nil, the store is read directly.
	Get func(ctx context.Context, store objstore.Store, off, n int64) (io.ReadCloser, error)
	// Index returns positions at which batches start, ascending. Batches may be left out. Without positions, because it is
	// nil, returns none or fails, the object is divided at multiples of 4 KiB. It may take long. Its context ends with the
	// cache, not with a reader.
	Index func(ctx context.Context) ([]int64, error)
	// Check verifies data, which starts at the start of a batch, and returns how many bytes its whole and valid batches
	// cover. A partial batch at the end is no error. With an error, covered is where the bad batch starts. It is called by
	// several goroutines at once. nil: nothing is checked.
	Check func(data []byte) (covered int64, err error)
	// Proof replaces Index and Check for an object without reliable checksums of its own. It may take long. While it fails,
	// reads of bytes that are not cached fail too. nil: Index and Check are used.
	Proof func(ctx context.Context) (Proof, error)
	// Cold reports whether the reader is one that must not take room from others: see the package's documentation. It is
	// called only when that matters, with no lock held, and must not block. nil: it is not.
	Cold func() bool
	// RandomAccess means that the reader may read anywhere. A broker does not: it goes on behind what it has read.
	RandomAccess bool
	// Next returns the object that a reader reads after this one, or false if none is in the store. It is called in the
	// background, with no lock held, and must not block. nil: there is none.
	Next func() (Object, bool)
	// Label is the label for Metrics.Fetched, which counts fetched bytes.
	Label string
}

// Proof has the checksums of an object that has none of its own.
type Proof struct {
	// Starts are the positions at which a checked range may begin: ascending from 0, at least 16 KiB apart.
	Starts []int64
	// Check verifies data, which starts at one of Starts. It returns how many bytes it has checked: up to the last of Starts
	// that data reaches, or up to the object's end. It is called by several goroutines at once.
	Check func(at int64, data []byte) (covered int64, err error)
	// Cost is the memory that both take, in bytes.
	Cost int64
}

// Options are the settings of a cache. A zero field stands for its default. Dir, Store, Bandwidth and ReadaheadMax have no
// default.
type Options struct {
	// Dir is a descriptor of the cache's directory, which may be one with O_PATH. The caller closes it after Close.
	Dir   int
	Store objstore.Store

	ChunkSize           int64         // bytes; 1 to 64 MiB, a multiple of 4096
	Size                int64         // most bytes on disk
	SizePercent         int           // the same in percent of the disk; the smaller limit holds
	MaxObjects          int           // most files
	FirstFetch          int64         // fewest bytes of a GET for a read of up to 16 KiB
	FirstAnswer         int64         // how many of them must be there before that read is answered
	LowWatermarkPercent int           // of the budget: a trim frees space down to this
	TrimMinInterval     time.Duration // between two trims, unless a fetch needs space at once
	Concurrency         int           // most GETs at once
	Bandwidth           int64         // bytes fetched per second, on average; 0: no limit
	ReadaheadMax        int           // in chunks; 0: nothing is read ahead
	Memory              int64         // bytes for decoded indexes and chunk tables
	Buffers             int64         // bytes for what is being fetched; the other limits of memory in the package's documentation grow with it

	Log     *slog.Logger
	Metrics *metrics.Cache // may be nil
}

// Stats are the figures of a cache.
type Stats struct {
	Bytes    int64  // on disk, including what running fetches have reserved
	Budget   int64  // limit of Bytes
	Chunks   int    // files
	Hits     uint64 // reads that did not wait for the store
	Misses   uint64 // reads that did
	Waiting  int    // reads that wait for the store now
	Degraded bool   // the disk fails: new bytes are not cached

	// Refetched counts bytes of the last hour that were fetched again within an hour after they had been dropped because
	// the cache was full. Wanted is the budget that would have kept them; 0 if there were none.
	Refetched, Wanted int64
}

// defaultBuffers is the default of Options.Buffers.
const defaultBuffers = 32 << 20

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

func (o Options) validate() error {
	switch {
	case o.Store == nil:
		return errors.New("no store")
	case o.ChunkSize < 0 || o.ChunkSize%plainStep != 0 || o.ChunkSize > maxGap:
		return fmt.Errorf("chunk size %d is not a multiple of %d up to %d", o.ChunkSize, plainStep, maxGap)
	case o.SizePercent < 0 || o.SizePercent > 100 || o.LowWatermarkPercent < 0 || o.LowWatermarkPercent > 100:
		return errors.New("a percentage is outside 1 to 100")
	case o.Size < 0 || o.MaxObjects < 0 || o.FirstFetch < 0 || o.FirstAnswer < 0 || o.Concurrency < 0 || o.ReadaheadMax < 0 || o.Memory < 0 || o.Buffers < 0 || o.TrimMinInterval < 0 || o.Bandwidth < 0:
		return errors.New("a limit is negative")
	}
	return nil
}
