package bucket

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
	"github.com/tierfs/tierfs/internal/objstore"
)

// Mode says which segments are compressed.
type Mode int

// These are the values of the setting store.compression.
const (
	CompressOff    Mode = iota
	CompressAuto        // the segments whose sample shrinks to WorthwhileRatio or less
	CompressAlways      // all segments
)

// WorthwhileRatio is the highest ratio of stored to original bytes at which CompressAuto compresses.
const WorthwhileRatio = 0.9

const (
	// coresPerWorker makes compression use at most a quarter of the CPU cores, but at least one.
	coresPerWorker = 4
	// maxInMemory is the size in bytes up to which content is compressed into memory.
	maxInMemory = 1 << 20
	// maxSpooled limits the bytes in all spool files together: 1 GiB for each upload at the default
	// concurrency. An upload keeps its file during an outage of the store.
	maxSpooled = 16 << 30
)

// ErrPressure is the reason for an uncompressed upload when the disk has no space to spare.
var ErrPressure = errors.New("the disk has too little free space")

// CompressionOptions configures a [Compression]. The functions may be called in parallel.
type CompressionOptions struct {
	// Cores is the number of CPU cores that the process may use.
	Cores int
	// Mode returns the current setting for a topic.
	Mode func(topic string) Mode
	// Headroom returns how many bytes can be written to the volume's disk before it comes under
	// pressure. It is called for every frame. If it is nil, there is no limit.
	Headroom func() int64
	// Skipped is told why a segment that was to be compressed is uploaded uncompressed: ErrPressure,
	// or the error of its spool file. It may be nil.
	Skipped func(topic string, why error)
}

// Compression compresses the uploads of a mount. A PUT needs its size and checksum in advance, so
// the compressed bytes wait in an unlinked file on the volume's disk. Uploads are what frees that
// disk, so they stay uncompressed whenever space is short.
type Compression struct {
	opt        CompressionOptions
	compressor *codec.Compressor
	decoders   *codec.Decoders // for the mount's reads
	spooled    atomic.Int64    // bytes in open spool files
}

// NewCompression returns a Compression with its own share of the CPU.
func NewCompression(opt CompressionOptions) *Compression {
	return &Compression{opt: opt, compressor: codec.NewCompressor(opt.Cores / coresPerWorker), decoders: codec.NewDecoders()}
}

// Decoders returns those for the mount's reads. c may be nil, and the result is then nil too.
func (c *Compression) Decoders() *codec.Decoders {
	if c == nil {
		return nil
	}
	return c.decoders
}

// Skips reports whether a segment can be uploaded uncompressed after an error of [Compression.Wants] or
// [Compression.Compress]. It then calls [CompressionOptions.Skipped].
func (c *Compression) Skips(topic string, err error) bool {
	_, skips := errors.AsType[spoolError](err)
	if skips && c.opt.Skipped != nil {
		c.opt.Skipped(topic, err)
	}
	return skips
}

// Wants reports whether a segment is to be compressed. It fails with ErrPressure.
func (c *Compression) Wants(ctx context.Context, topic string, log objstore.Body) (bool, error) {
	mode := c.opt.Mode(topic)
	switch {
	case mode == CompressOff:
		return false, nil
	case !c.hasSpace(0):
		return false, spoolError{ErrPressure}
	case mode == CompressAlways:
		return true, nil
	}
	ratio, err := c.compressor.Sample(ctx, log.R, log.Size)
	return ratio <= WorthwhileRatio, err
}

// hasSpace reports whether the spool files may have total bytes. They take at most half of the space
// that the broker could otherwise fill before the disk comes under pressure.
func (c *Compression) hasSpace(total int64) bool {
	return total <= maxSpooled && (c.opt.Headroom == nil || total < c.opt.Headroom())
}

// Compress returns the compressed body, and the function that frees its spool. dir is the directory
// for a spool file.
func (c *Compression) Compress(ctx context.Context, sums *codec.Checksums, dir int, content objstore.Body, label codec.Label) (objstore.Body, func(), error) {
	if content.Size <= maxInMemory {
		body, err := c.compressor.Compress(ctx, sums, new(memorySpool), content, label)
		return body, func() {}, err
	}
	fd, err := linux.Open(dir, ".", unix.O_TMPFILE|unix.O_RDWR|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return objstore.Body{}, nil, spoolError{fmt.Errorf("create a spool file: %w", err)}
	}
	spool := &fileSpool{File: os.NewFile(uintptr(fd), "spool file"), ctx: ctx, of: c}
	spool.reader = diskpacer.NewReader(context.WithoutCancel(ctx), fd)
	body, err := c.compressor.Compress(ctx, sums, spool, content, label)
	if err != nil {
		spool.free()
		return objstore.Body{}, nil, err
	}
	return body, sync.OnceFunc(spool.free), nil
}

// spoolError is a failure that an uncompressed upload does not have.
type spoolError struct{ error }

func (e spoolError) Unwrap() error { return e.error }

type memorySpool struct{ bytes.Buffer }

func (s *memorySpool) ReadAt(p []byte, off int64) (int, error) {
	return bytes.NewReader(s.Bytes()).ReadAt(p, off)
}

type fileSpool struct {
	*os.File
	of   *Compression
	size int64

	// A spool is normally deleted before the kernel writes it back. On a saturated disk, its dirty pages
	// would make the kernel throttle the broker, so they are written back at the pacer's rate.
	ctx     context.Context
	reader  io.ReaderAt
	flushed int64
}

func (s *fileSpool) Write(p []byte) (int, error) {
	s.size += int64(len(p))
	if !s.of.hasSpace(s.of.spooled.Add(int64(len(p)))) {
		return 0, spoolError{ErrPressure}
	}
	n, err := s.File.Write(p)
	if end := s.size - s.size%diskpacer.MaxRequest; err == nil && end > s.flushed && diskpacer.Saturated(s.ctx) {
		err = diskpacer.WriteBack(s.ctx, int(s.Fd()), s.flushed, end-s.flushed)
		s.flushed = end
	}
	if err != nil {
		return n, spoolError{err}
	}
	return n, nil
}

func (s *fileSpool) ReadAt(p []byte, off int64) (n int, err error) {
	// Control keeps the descriptor valid, because a canceled request may read after free.
	raw, closed := s.SyscallConn()
	if closed == nil {
		closed = raw.Control(func(uintptr) { n, err = s.reader.ReadAt(p, off) })
	}
	return n, cmp.Or(closed, err)
}

func (s *fileSpool) free() {
	_ = s.Close() // the file has no name, so nothing can be lost
	s.of.spooled.Add(-s.size)
}
