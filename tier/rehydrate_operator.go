package tier

import (
	"context"
	"io"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/sys"
)

// Pace is called after each piece of a transfer with its bytes. It returns when the next piece may be fetched, or with
// an error that ends the transfer.
type Pace func(ctx context.Context, bytes int) error

type pacedReader struct {
	ctx  context.Context
	r    io.Reader
	pace Pace
}

// newPacedReader reads r at a pace; nil: as fast as it comes.
func newPacedReader(ctx context.Context, r io.Reader, pace Pace) io.Reader {
	if pace == nil {
		return r
	}
	return &pacedReader{ctx, r, pace}
}

func (p *pacedReader) Read(b []byte) (int, error) {
	n, err := p.r.Read(b)
	if n > 0 {
		if paceErr := p.pace(p.ctx, n); paceErr != nil {
			return n, paceErr
		}
	}
	return n, err
}

// flushChunkSize is how many bytes of a segment are handed to the disk at once.
const flushChunkSize = 8 << 20

// flushBehind keeps no more than two pieces of a segment in memory that is for what brokers write and read. Its failure is
// that of the fill: an fsync by the same descriptor would not report it again.
func (w *rehydration) flushBehind() error {
	for w.off-w.flushed >= 2*flushChunkSize {
		const whole = unix.SYNC_FILE_RANGE_WAIT_BEFORE | unix.SYNC_FILE_RANGE_WRITE | unix.SYNC_FILE_RANGE_WAIT_AFTER
		err := unix.SyncFileRange(w.fd, w.flushed, flushChunkSize, whole)
		if err == nil {
			err = unix.SyncFileRange(w.fd, w.flushed+flushChunkSize, flushChunkSize, unix.SYNC_FILE_RANGE_WRITE)
		}
		if err != nil {
			return sys.PathError("sync_file_range", "", err)
		}
		_ = unix.Fadvise(w.fd, w.flushed, flushChunkSize, unix.FADV_DONTNEED) // advice
		w.flushed += flushChunkSize
	}
	return nil
}

// BringBack makes a segment a local file again on an operator's behalf, at a pace; nil: as fast as it can. Reads and
// changes go on meanwhile. An eviction under way is taken back. A quarantined segment is refused.
func (v *Volume) BringBack(ctx context.Context, f *File, pace Pace) error {
	f.ensureUse().rehydrateRequested.Store(time.Now().UnixNano()) // before it is local: an eviction must not be faster
	pace = yieldToReaders(v.opt.Cache, pace)
	for {
		switch f.State() {
		case Local, Uploaded:
			return nil
		case Quarantined:
			return refuse(ReasonQuarantine)
		case Leaving:
			if err := v.cancelEviction(f); err != nil {
				return err
			}
		case Remote, Filling:
			if err := v.rehydrate(ctx, f, pace); err != nil {
				return err
			}
		}
	}
}

// yieldToReaders limits a transfer to the part of the download bandwidth that readers leave unused.
// cache may be nil.
func yieldToReaders(cache *chunkcache.Cache, pace Pace) Pace {
	return func(ctx context.Context, n int) error {
		if pace != nil {
			if err := pace(ctx, n); err != nil {
				return err
			}
		}
		if cache == nil {
			return nil
		}
		return cache.Throttle(ctx, int64(n))
	}
}

// Recalled is when BringBack was last asked for the file by this mount; zero: never.
func (f *File) Recalled() time.Time {
	if use := f.use.Load(); use != nil {
		if at := use.rehydrateRequested.Load(); at != 0 {
			return time.Unix(0, at)
		}
	}
	return time.Time{}
}

// GiveUpObject makes an uploaded segment one that is only local: its objects get a tombstone. The local file is durable
// before. Other segments stay as they are.
func (v *Volume) GiveUpObject(f *File) error {
	fd, err := f.open(unix.O_RDONLY)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if err := v.point("leave:fsync", func() error { return sys.PathError("fsync", "", unix.Fsync(fd)) }); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state != Uploaded {
		return nil
	}
	// The name may be back only in memory: its fsync may have failed.
	if err := v.point("leave:dirsync", func() error { return v.syncDir(f.transferInfo().markerLink.dir) }); err != nil {
		return err
	}
	return v.tombstoneUpload("leave:tombstone", f)
}
