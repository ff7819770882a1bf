package backup

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"sort"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
	"github.com/tierfs/tierfs/internal/linux/pagedrop"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/history"
)

// tieredFile is a segment of a [Tiered] volume.
type tieredFile struct {
	ctx     context.Context // bounds the reads after an eviction
	t       *Tiered
	p       *volume.Partition
	s       volume.Segment
	fd      int
	suffix  string // follows the names of the segment's files
	release func() // may be nil

	mu        sync.Mutex // guards the fields below
	from, end int64      // enclose the reads that needed the disk
}

func (t *Tiered) open(ctx context.Context, p *volume.Partition, s volume.Segment) (File, error) {
	fd, err := s.File.Handle().Open(t.Root, unix.O_RDONLY|unix.O_NOATIME|unix.O_CLOEXEC|unix.O_NOFOLLOW)
	if errors.Is(err, unix.ESTALE) {
		return nil, fs.ErrNotExist
	}
	if err != nil {
		return nil, err
	}
	if err := p.CheckReadable(fd, s.Name()); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return &tieredFile{ctx: ctx, t: t, p: p, s: s, fd: fd}, nil
}

// openRemoved opens a segment that the broker has renamed in order to delete it.
func (t *Tiered) openRemoved(ctx context.Context, p *volume.Partition, s history.RemovedSegment) (File, error) {
	fd, err := s.Inode.Open(t.Root, unix.O_RDONLY|unix.O_NOATIME|unix.O_CLOEXEC|unix.O_NOFOLLOW)
	if errors.Is(err, unix.ESTALE) {
		return nil, fs.ErrNotExist
	} else if err != nil {
		return nil, err
	}
	if err := p.CheckReadable(fd, s.Name()); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	f := t.Volume.Table.FileOf(s.Inode)
	segment := volume.Segment{File: f, Start: s.Start}
	return &tieredFile{ctx: ctx, t: t, p: p, s: segment, fd: fd, suffix: strings.TrimPrefix(s.Name(), segment.Name()), release: f.Release}, nil
}

// Close drops what the backup has loaded into the page cache. It leaves that to an upload of the
// segment, which would otherwise have to read the disk again.
func (f *tieredFile) Close() error {
	if !f.t.Volume.Transfers.KeepsPages(f.s.File) {
		pagedrop.Drop(f.fd, f.from, f.end)
	}
	if f.release != nil {
		f.release()
	}
	return unix.Close(f.fd)
}

// ReadAt reads from the store if the segment has been uploaded and evicted since it was opened.
func (f *tieredFile) ReadAt(b []byte, off int64) (int, error) {
	f.load(off, int64(len(b)))

	from := f.s.File.ReadLocation()
	defer from.Release()
	if from.Local() {
		return linux.Reader(f.fd).ReadAt(b, off)
	}
	// A read without a caller would count as one of a broker that tierfs cannot inspect.
	ctx := coldread.WithCaller(f.ctx, uint32(unix.Getpid()))
	return from.ReadAt(ctx, b, off)
}

// load brings the range of a read into the page cache. ReadAt must not wait for the pacer itself,
// because the broker may need the file's lock.
func (f *tieredFile) load(off, n int64) {
	// A backlog needs large requests on a distant disk, but a merge may want only a small piece. The
	// read-ahead therefore grows with what has been loaded.
	f.mu.Lock()
	readAhead := min(max(f.end-f.from, diskpacer.MinRequest), diskpacer.MaxRequest)
	f.mu.Unlock()

	end, _ := diskpacer.Load(f.ctx, f.fd, off, n, readAhead) // the callers check the context themselves
	if end == 0 {
		return
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	if f.end == 0 || off < f.from {
		f.from = off
	}
	f.end = max(f.end, end)
}

// queued implements [Segment.Queued].
func (t *Tiered) queued(s volume.Segment) bool {
	if s.Active || s.File.State() != volume.Local || !t.Volume.Pacer.Limits(diskpacer.Upload, diskpacer.Evict) {
		return false
	}
	use, err := s.File.Usage()
	if err != nil {
		return false
	}
	fd, err := s.File.Handle().Open(t.Root, unix.O_RDONLY|unix.O_CLOEXEC|unix.O_NOFOLLOW)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	return linux.UncachedBytes(fd, 0, use.Size) > use.Size/2
}

func (f *tieredFile) Size() (int64, error) {
	var st unix.Stat_t
	err := f.s.File.Stat(f.fd, &st)
	return st.Size, err
}

// Near searches the offset index. The broker maps that file, so the backing file may lack the newest
// entries, and ends with zeros while the segment is active.
func (f *tieredFile) Near(offset uint64) int64 {
	if offset <= f.s.Start {
		return 0
	}
	fd, err := linux.Open(f.t.Root, f.p.Path()+"/"+segment.FormatBaseOffset(f.s.Start)+".index"+f.suffix, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil {
		return 0
	}
	_ = unix.Fadvise(fd, 0, 0, unix.FADV_RANDOM) // read-ahead would fill the page cache with zeros
	raw := make(kafka.OffsetIndex, kafka.OffsetEntrySize)
	position := int64(0)
	before := func(i int) bool {
		n, _ := linux.Reader(fd).ReadAt(raw, int64(i)*kafka.OffsetEntrySize)
		if raw[:n].Len() == 0 || f.s.Start+uint64(raw.At(0).Relative) > offset {
			return false
		}
		position = max(position, int64(raw.At(0).Position))
		return true
	}
	n := 1 // doubles, so that a short index costs few reads
	for int64(n)*kafka.OffsetEntrySize <= st.Size && before(n-1) {
		n *= 2
	}
	_ = sort.Search(n, func(i int) bool { return !before(i) })
	return position
}

// flushTimeout is the timeout for the flush of one file.
const flushTimeout = 30 * time.Second

func (f *tieredFile) Flush(ctx context.Context, wait bool) error {
	if f.t.Flush == nil || !f.s.File.Writable() { // the kernel flushes at the last close
		return nil
	}
	var st unix.Stat_t
	if err := unix.Fstat(f.fd, &st); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	return f.t.Flush(ctx, f.p.Path()+"/"+f.s.Name()+f.suffix, st.Ino, wait)
}

// UploadStore is a store for [Options.Store]. It treats each PUT like that of a segment.
type UploadStore struct {
	objstore.Store
	Features     func() objstore.Features
	VerifyAlways bool
	// Throttle applies the bandwidth limit to a body.
	Throttle func(ctx context.Context, body io.ReaderAt) io.ReaderAt
}

// Put stores a body within the bandwidth limit, and verifies the object.
func (s UploadStore) Put(ctx context.Context, key string, body objstore.Body, o objstore.PutOptions) (objstore.PutResult, error) {
	body.R, body.Unlimited = s.Throttle(ctx, body.R), body.R
	return objstore.PutResult{}, objstore.PutVerified(ctx, s.Store, key, body, o, s.Features(), s.VerifyAlways)
}
