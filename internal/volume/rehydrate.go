package volume

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume/reserve"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/status"
)

// storeError wraps an error of the store. It tells such errors from those of the local disk, which
// can have the same errno.
type storeError struct{ error }

func (e *storeError) Unwrap() error { return e.error }

// storeReader wraps the read errors of an object's body in a storeError.
type storeReader struct{ r io.Reader }

func (s storeReader) Read(p []byte) (int, error) {
	n, err := s.r.Read(p)
	if err != nil && err != io.EOF {
		err = &storeError{err}
	}
	return n, err
}

// A rehydration is one download of a segment into its inode. Each write checks, under the file's
// lock, that the rehydration is still the file's current one. A caller that detaches it from the
// file may therefore change the inode immediately.
type rehydration struct {
	f      *File
	fd     int
	rec    marker.Marker
	off    int64              // bytes written to the inode
	read   int64              // bytes read from the store; a rewrite may not have passed on the last ones yet
	cancel context.CancelFunc // cancels the download
	pace   Pace               // nil if a request is waiting for the data
	// flushed is the offset up to which the data is known to be on disk. See flushUpTo.
	flushed int64
	// resumed is set if an earlier rehydration or eviction was interrupted. The inode may then have
	// all the data already.
	resumed bool
	// pacing ends with the download, or when the broker begins to wait for the segment.
	pacing    context.Context
	endPacing context.CancelFunc
}

// errSuperseded ends a rehydration whose data is no longer needed. It is never returned from the
// package.
var errSuperseded = errors.New("the rehydration is no longer needed")

// Write appends p to the data that the rehydration has written into the inode.
func (w *rehydration) Write(p []byte) (int, error) {
	if w.pacing.Err() == nil {
		diskpacer.ShareCPU(w.pacing, w.off, len(p))
	}

	n, err := w.write(p)
	if err == nil {
		err = w.flushUpTo(w.off - w.off%diskpacer.MaxRequest)
	}
	return n, err
}

func (w *rehydration) write(p []byte) (int, error) {
	w.f.mu.RLock()
	defer w.f.mu.RUnlock()
	if w.f.transferInfo().rehydration != w {
		return 0, errSuperseded
	}
	n, err := linux.Writer(w.fd).WriteAt(p, w.off)
	w.off += int64(n)
	return n, err
}

// cancelRehydration cancels the file's rehydration, if there is one, and detaches it from the file.
// The caller holds the file's lock exclusively.
func (f *File) cancelRehydration() {
	if f.transferInfo().rehydration != nil {
		f.transferInfo().rehydration.cancel()
		f.ensureTransfer().rehydration = nil
	}
}

// Rehydrate downloads a remote segment into its backing file, and verifies all of the data against
// the marker. The segment is then in the state Uploaded. After a failure it is remote as before.
//
// Only one rehydration of a file runs at a time, and a truncation to zero ends it early. Rehydrate
// may fail with a [*Refused] if the file was unlinked in the meantime and is not open.
func (tr *Transfers) Rehydrate(ctx context.Context, f *File) error {
	urgent := &f.ensureRare().urgentRehydrations
	urgent.Add(1)
	defer urgent.Add(-1)

	f.mu.RLock()
	if running := f.transferInfo().rehydration; running != nil {
		running.endPacing()
	}
	f.mu.RUnlock()

	return tr.rehydrate(ctx, f, nil)
}

// rehydrate is Rehydrate with a rate limit. If pace is nil, it runs at full speed.
func (tr *Transfers) rehydrate(ctx context.Context, f *File, pace Pace) error {
	sem := *loadOrInit(&f.ensureRare().rehydrationSlot, func() *chan struct{} { c := make(chan struct{}, 1); return &c })
	select {
	case sem <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-sem }()

	fd, err := f.open(unix.O_RDWR)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w, err := tr.beginRehydration(ctx, f, fd, cancel)
	if w == nil || err != nil {
		return err
	}
	w.pace = pace
	err = tr.download(ctx, w)
	if err == nil {
		err = w.flushUpTo(w.off)
	}
	if _, ofStore := errors.AsType[*storeError](err); errors.Is(err, unix.ENOSPC) && !ofStore {
		err = &reserve.SegmentSpaceError{Err: err} // another writer has taken the free space
	}
	if err == nil {
		err = tr.disk.Point("rehydrate:fsync", func() error { return linux.PathError("fsync", "", unix.Fsync(fd)) })
	}
	if err = tr.endRehydration(w, err); err == nil {
		tr.table.notifyAttrChange(f.handle)
	}
	return err
}

// beginRehydration puts the file into the state Rehydrating and attaches a new rehydration to it.
// It returns nil if the inode already has the data.
func (tr *Transfers) beginRehydration(ctx context.Context, f *File, fd int, cancel context.CancelFunc) (*rehydration, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	resumed := f.state == Rehydrating
	switch f.state {
	case Quarantined:
		return nil, quarantined(f.transferInfo().quarantineReason)
	case Rehydrating: // a step has failed and could not be undone, or a previous daemon was interrupted
	case Remote:
		if err := reserve.CheckSpace(fd, f.rec.Size); err != nil { // check before anything is downloaded
			return nil, fmt.Errorf("rehydrate a segment: %w", err)
		}
		if err := tr.markers.copyMarkerOut("rehydrate:record", f, fd); err != nil {
			return nil, err
		}
	default:
		return nil, nil
	}

	w := &rehydration{f: f, fd: fd, rec: *f.rec, cancel: cancel, resumed: resumed}
	w.pacing, w.endPacing = context.WithCancel(ctx)
	if f.ensureRare().urgentRehydrations.Load() > 0 {
		w.endPacing()
	}
	f.ensureTransfer().rehydration = w
	return w, nil
}

// download writes the segment's data into the inode and verifies it. It does not need the store if
// the inode already has the data.
func (tr *Transfers) download(ctx context.Context, w *rehydration) error {
	if w.resumed {
		// A write of the broker may come to wait for this comparison.
		if whole, err := tr.reader.IsLocalCopy(diskpacer.Unpaced(ctx), w.fd, w.rec); err == nil && whole {
			return w.trimAndRestoreTimes()
		}
	}
	if tr.store == nil {
		return fmt.Errorf("%w: no store is configured", coldread.ErrUnavailable)
	}
	return tr.disk.Point("rehydrate:fill", func() error {
		return tr.reader.WithAnyCopy(ctx, readerFile{w.f}, w.rec, func(from marker.Marker) error {
			return tr.downloadUpload(ctx, w, from)
		})
	})
}

// downloadUpload downloads and verifies the segment from one specific upload.
func (tr *Transfers) downloadUpload(ctx context.Context, w *rehydration, from marker.Marker) error {
	stored, err := tr.reader.UploadOf(from)
	if err != nil {
		return err
	}
	w.off = 0
	w.read = 0
	w.flushed = 0
	hash := xxh3.New()
	served := stored.Shift.Writer(w)
	if err := tr.copyObject(ctx, w, stored, io.MultiWriter(served, hash)); err != nil {
		return err
	}
	if !stored.HasDigest(tr.store, hash.Sum128().Bytes()) {
		return fmt.Errorf("object %s %w", stored.Key(), objstore.ErrDigest)
	}
	if err := served.Flush(); err != nil {
		return err
	}
	return w.trimAndRestoreTimes()
}

// copyObject copies the object to the writer. It resumes an interrupted download as often as
// necessary, but gives up after an attempt that transfers no data.
func (tr *Transfers) copyObject(ctx context.Context, w *rehydration, stored remote.Segment, to io.Writer) error {
	key := stored.Key()
	from := stored.Reader(tr.store)
	buf := make([]byte, 512<<10)
	for {
		before := w.read
		err := w.copyRest(ctx, key, from, to, buf)
		_, ofStore := errors.AsType[*storeError](err)
		if !ofStore || coldread.IsFinal(err) || ctx.Err() != nil || w.read == before {
			return err
		}
		tr.log.Info("the download of a segment was interrupted; resuming", "object", key, "at", w.read, "err", err)
	}
}

// The timeout of one download attempt is downloadBaseTimeout plus the time that the remaining data
// takes at minDownloadRate, in bytes per second.
const (
	downloadBaseTimeout = 90 * time.Second
	minDownloadRate     = 1 << 20
)

// copyRest makes one attempt to copy the remainder of the object. The timeout cancels the context
// and is not its deadline, so that the store still applies its own shorter timeout to a request
// that stalls.
func (w *rehydration) copyRest(ctx context.Context, key string, from *remote.Reader, to io.Writer, buf []byte) error {
	rest := w.rec.Size - w.read
	limit := downloadBaseTimeout + time.Duration(float64(rest)/minDownloadRate*float64(time.Second))
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(limit, func() {
		cancel(fmt.Errorf("%w: %d bytes of %s within %v", context.DeadlineExceeded, rest, key, limit))
	})
	defer timer.Stop()
	body, err := from.Stream(ctx, w.read, rest)
	if err == nil {
		defer body.Close()
		var n int64
		n, err = io.CopyBuffer(to, storeReader{newPacedReader(ctx, body, w.pace)}, buf)
		w.read += n
	} else {
		err = &storeError{err}
	}
	if err != nil && ctx.Err() != nil {
		return &storeError{fmt.Errorf("%w, after: %w", context.Cause(ctx), err)}
	}
	return err
}

// trimAndRestoreTimes truncates the inode to the segment's size, because the marker may have been
// longer than the segment. It then restores the file's timestamps.
func (w *rehydration) trimAndRestoreTimes() error {
	w.f.mu.RLock()
	defer w.f.mu.RUnlock()
	if w.f.transferInfo().rehydration != w {
		return errSuperseded
	}
	if err := unix.Ftruncate(w.fd, w.rec.Size); err != nil {
		return linux.PathError("truncate", "", err)
	}
	return linux.SetTimes(w.fd, w.f.transferInfo().times)
}

// endRehydration renames the rehydrated inode back to N.log. If failed is not nil, it turns the
// inode into a marker again.
func (tr *Transfers) endRehydration(w *rehydration, failed error) error {
	f := w.f
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.transferInfo().rehydration != w { // superseded by an operation that needs no data
		return nil
	}
	f.ensureTransfer().rehydration = nil
	if w.resumed && errors.Is(failed, codec.ErrKey) { // the inode may have the last readable copy
		return failed
	}
	if failed != nil {
		if errors.Is(failed, objstore.ErrNotFound) && len(f.links) == 0 && f.opens.Load() == 0 {
			failed = refuse(status.ReasonGone) // the object was deleted along with its segment
		}
		return errors.Join(failed, tr.markers.convertToMarker("rehydrate", f, w.fd))
	}
	err := tr.markers.restoreLocalNames("rehydrate:name", f, Uploaded, byOperation)
	if err == nil && len(f.links) == 0 { // the tombstone already exists
		tr.unlinked.makeLocal(f)
	}

	// A resumed rehydration may have kept the inode's data, which for an attached segment is checked
	// less strictly than a download.
	if err == nil && !w.resumed {
		tr.stamps.write(f)
	}
	return err
}
