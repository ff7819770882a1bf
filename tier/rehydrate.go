package tier

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/remote"
	"github.com/tierfs/tierfs/internal/reserve"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// storeError is a failure of the store, told from one of the disk below: the causes
// of both may be the same system errors.
type storeError struct{ error }

func (e *storeError) Unwrap() error { return e.error }

// storeReader marks the failures of an object's body.
type storeReader struct{ r io.Reader }

func (s storeReader) Read(p []byte) (int, error) {
	n, err := s.r.Read(p)
	if err != nil && err != io.EOF {
		err = &storeError{err}
	}
	return n, err
}

// A fill is one rehydration at work. Whoever takes a file's fill away may change
// the inode at once: its writes have ended.
type rehydration struct {
	f      *File
	fd     int
	rec    marker.Record
	off    int64
	cancel context.CancelFunc // ends the download
	pace   Pace               // nil: somebody waits for the bytes
	// flushed is up to where the bytes are known to be on the disk; only with a pace.
	flushed int64
	// resumed: another fill, or an eviction, stopped half way; its bytes may be whole.
	resumed bool
}

// errSuperseded ends a fill whose bytes nobody needs any more. It does not leave
// the package.
var errSuperseded = errors.New("the rehydration is no longer needed")

// Write appends to what the fill has written into the inode.
func (w *rehydration) Write(p []byte) (int, error) {
	n, err := w.write(p)
	if err == nil && w.pace != nil {
		err = w.flushBehind()
	}
	return n, err
}

func (w *rehydration) write(p []byte) (int, error) {
	w.f.mu.RLock()
	defer w.f.mu.RUnlock()
	if w.f.transferInfo().rehydration != w {
		return 0, errSuperseded
	}
	n, err := sys.Writer(w.fd).WriteAt(p, w.off)
	w.off += int64(n)
	return n, err
}

// cancelRehydration takes the fill away. The caller holds the file's lock exclusively.
func (f *File) cancelRehydration() {
	if f.transferInfo().rehydration != nil {
		f.transferInfo().rehydration.cancel()
		f.ensureTransfer().rehydration = nil
	}
}

// Rehydrate brings a remote segment back as a local file, after which it is
// uploaded: both copies are there. It verifies every byte against the record. When
// it fails, the segment is remote as before. One runs at a time for each file; a
// truncation to 0 ends it early. For one that was unlinked meanwhile, and that nobody
// has open, it may fail with a [*Refused].
func (v *Volume) Rehydrate(ctx context.Context, f *File) error { return v.rehydrate(ctx, f, nil) }

// rehydrate is Rehydrate at the pace of somebody who is in no hurry; nil: as fast as it can.
func (v *Volume) rehydrate(ctx context.Context, f *File, pace Pace) error {
	sem := *loadOrInit(&f.ensureUse().rehydrationSlot, func() *chan struct{} { c := make(chan struct{}, 1); return &c })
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
	w, err := v.beginRehydration(f, fd, cancel)
	if w == nil || err != nil {
		return err
	}
	w.pace = pace
	err = v.download(ctx, w)
	if _, ofStore := errors.AsType[*storeError](err); errors.Is(err, unix.ENOSPC) && !ofStore {
		err = &reserve.Large{Err: err} // somebody else has taken it
	}
	if err == nil {
		err = v.point("rehydrate:fsync", func() error { return sys.PathError("fsync", "", unix.Fsync(fd)) })
	}
	if err = v.endRehydration(w, err); err == nil {
		v.notifyAttrChange(f.handle)
	}
	return err
}

// beginRehydration starts a fill; nil: there is nothing to fill.
func (v *Volume) beginRehydration(f *File, fd int, cancel context.CancelFunc) (*rehydration, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	resumed := f.state == Filling
	switch f.state {
	case Quarantined:
		return nil, quarantined(f.transferInfo().quarantineReason)
	case Filling: // one that failed and could not be undone, or a predecessor's
	case Remote:
		if err := reserve.RoomFor(fd, f.rec.Size); err != nil { // before they are fetched
			return nil, fmt.Errorf("rehydrate a segment: %w", err)
		}
		if err := v.copyMarkerOut("rehydrate:record", f, fd); err != nil {
			return nil, err
		}
	default:
		return nil, nil
	}
	f.ensureTransfer().rehydration = &rehydration{f: f, fd: fd, rec: f.rec, cancel: cancel, resumed: resumed}
	return f.transferInfo().rehydration, nil
}

// copyMarkerOut puts the record of a remote file beside it, because its own inode is
// about to be overwritten. The caller holds the file's lock exclusively.
func (v *Volume) copyMarkerOut(step string, f *File, fd int) error {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return sys.PathError("stat", "", err)
	}
	if l, ok := f.primaryLink(); ok {
		dir, err := v.openDir(l.dir)
		if err != nil {
			return err
		}
		defer unix.Close(dir)
		if err := v.step(step, func() error { return writeUploadedMarker(dir, l.name, f.rec, timesOf(&st)) }); err != nil {
			return err
		}
		f.ensureTransfer().markerLink = l
	} else if err := v.unlinked.detachTombstone(step, f); err != nil {
		return err
	}
	f.setState(Filling, byOperation)
	f.ensureTransfer().times = timesOf(&st)
	v.fileChangedLocked(f)
	return nil
}

// download writes the object's bytes into the file and proves them. It needs no store
// if they are there.
func (v *Volume) download(ctx context.Context, w *rehydration) error {
	if w.resumed {
		if whole, err := matchesMarker(ctx, w.fd, w.rec); err == nil && whole {
			return w.trimAndRestoreTimes()
		}
	}
	if v.opt.Store == nil {
		return fmt.Errorf("%w: no store is configured", ErrUnavailable)
	}
	return v.point("rehydrate:fill", func() error {
		return w.f.withAnyCopy(ctx, w.rec, waitingRead{}, func(from marker.Record) error { return v.downloadUpload(ctx, w, from) })
	})
}

// errDigest means that a downloaded object does not have the digest of its record.
var errDigest = errors.New("does not match the digest in its marker")

// downloadUpload fills the file from one upload of its segment.
func (v *Volume) downloadUpload(ctx context.Context, w *rehydration, from marker.Record) error {
	stored, err := v.uploadOf(from)
	if err != nil {
		return err
	}
	w.off, w.flushed = 0, 0
	hash := xxh3.New()
	if err := v.copyObject(ctx, w, stored, io.MultiWriter(w, hash)); err != nil {
		return err
	}
	if hash.Sum128().Bytes() != w.rec.LogHash {
		return fmt.Errorf("object %s %w", stored.Key(), errDigest)
	}
	return w.trimAndRestoreTimes()
}

// copyObject copies the object. Where it breaks off it goes on from there, as often
// as it must, unless a try brings nothing at all.
func (v *Volume) copyObject(ctx context.Context, w *rehydration, stored remote.Segment, to io.Writer) error {
	key, from, buf := stored.Key(), stored.Reader(v.opt.Store), make([]byte, 1<<20)
	for {
		before := w.off
		err := w.copyRest(ctx, key, from, to, buf)
		_, ofStore := errors.AsType[*storeError](err)
		if !ofStore || coldread.IsFinal(err) || ctx.Err() != nil || w.off == before {
			return err
		}
		v.log.Info("the download of a segment was interrupted; resuming", "object", key, "at", w.off, "err", err)
	}
}

// downloadBaseTimeout is how long a try of a transfer may take beside what its bytes need at
// minDownloadRate bytes a second.
const (
	downloadBaseTimeout = 90 * time.Second
	minDownloadRate     = 1 << 20
)

// copyRest copies what of the object is missing. Its limit is no deadline of the
// context: a store that does not get on gives up by a limit of its own, which is
// shorter.
func (w *rehydration) copyRest(ctx context.Context, key string, from *remote.Reader, to io.Writer, buf []byte) error {
	rest := w.rec.Size - w.off
	limit := downloadBaseTimeout + time.Duration(float64(rest)/minDownloadRate*float64(time.Second))
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(limit, func() { cancel(fmt.Errorf("%w: %d bytes of %s within %v", context.DeadlineExceeded, rest, key, limit)) })
	defer timer.Stop()
	body, err := from.GetRange(ctx, w.off, rest)
	if err == nil {
		defer body.Close()
		_, err = io.CopyBuffer(to, storeReader{newPacedReader(ctx, body, w.pace)}, buf)
	} else {
		err = &storeError{err}
	}
	if err != nil && ctx.Err() != nil {
		return &storeError{fmt.Errorf("%w, after: %w", context.Cause(ctx), err)}
	}
	return err
}

// trimAndRestoreTimes ends the inode where the segment does: a marker may be longer. It puts the
// file's times back.
func (w *rehydration) trimAndRestoreTimes() error {
	w.f.mu.RLock()
	defer w.f.mu.RUnlock()
	if w.f.transferInfo().rehydration != w {
		return errSuperseded
	}
	if err := unix.Ftruncate(w.fd, w.rec.Size); err != nil {
		return sys.PathError("truncate", "", err)
	}
	return restoreTimes(w.fd, w.f.transferInfo().times)
}

// endRehydration makes the filled inode the segment's local file again, or a marker if
// the fill failed.
func (v *Volume) endRehydration(w *rehydration, failed error) error {
	f := w.f
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.transferInfo().rehydration != w { // overtaken by who needs no bytes
		return nil
	}
	f.ensureTransfer().rehydration = nil
	if failed != nil {
		if errors.Is(failed, objstore.ErrNotFound) && len(f.links) == 0 && f.opens.Load() == 0 {
			failed = refuse(ReasonGone) // the object went with its segment
		}
		return errors.Join(failed, v.convertToMarker("rehydrate", f, w.fd))
	}
	err := v.restoreLocalNames("rehydrate:name", f, Uploaded, byOperation)
	if err == nil && len(f.links) == 0 { // its tombstone is there
		v.unlinked.makeLocal(f)
	}
	return err
}
