package volume

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore"
)

// Kind is the type of a mutation.
type Kind uint8

// These are the kinds of mutation. Attr changes the mode, owner, timestamps or extended attributes,
// and not the data.
const (
	Write Kind = iota
	Truncate
	Allocate
	Attr
)

// Mutation describes a change that is about to be made to a file.
type Mutation struct {
	Kind Kind
	Size int64 // the new size, for Truncate
}

// Mutate prepares a file for a change of its data or attributes. The caller then immediately makes
// the change on its own descriptor, and calls done. The file's lock is held until then, usually
// shared.
//
// Before the last segment of a log changes, its marker durably becomes a tombstone. Any other
// uploaded file keeps its marker, and becomes a suspect: see [Damage]. A remote file is first
// rehydrated completely, which waits for the store until ctx ends. Only a truncation to 0 needs no
// rehydration.
func (f *File) Mutate(ctx context.Context, m Mutation) (done func(), err error) {
	for {
		f.mu.RLock()
		switch {
		case m.Kind != Attr && f.isMutable():
			f.mutating.Add(1) // must precede changes; see changesIfIdle
			f.changes.Add(1)
			f.dirty.Store(true)
			if m.Kind == Write {
				f.table.startups.noteWriter(f, coldread.Caller(ctx))
			}
			if m.Kind == Truncate {
				return func() { f.endTruncation(m.Size) }, nil
			}
			return f.doneFuncs().bytes, nil
		case m.Kind == Attr && f.state != Evicting && f.state != Rehydrating:
			return f.beginSharedAttrMutation(), nil
		case f.state == Quarantined:
			why := f.transferInfo().quarantineReason
			f.mu.RUnlock()
			return nil, quarantined(why)
		}
		f.mu.RUnlock()
		if m.Kind == Attr {
			return f.beginAttrMutation()
		}
		if err := f.table.makeMutable(ctx, f, m); err != nil {
			return nil, internalError(err)
		}
	}
}

// isMutable reports whether the data may change without a durable step. The caller holds mu.
func (f *File) isMutable() bool {
	if f.state != Uploaded {
		return f.state == Local
	}
	return f.transferInfo().written && fateOf(byChange, f.table.factsOf(f)) == objectStays
}

// mutationDoneFuncs has the functions that Mutate returns. They are created once for each file,
// because a WRITE must not allocate.
type mutationDoneFuncs struct{ bytes, attributes func() }

func (f *File) doneFuncs() *mutationDoneFuncs {
	create := func() *mutationDoneFuncs { return &mutationDoneFuncs{f.endMutation, f.endAttrMutation} }
	if f.use.Load() == nil && f.isSidecar() { // it is rarely written, and is kept for a long time
		return create()
	}
	return loadOrInit(&f.ensureUse().doneFuncs, create)
}

// endMutation ends a mutation of the data.
func (f *File) endMutation() {
	f.mutating.Add(-1)
	f.mu.RUnlock()
}

// endAttrMutation ends a mutation of the attributes, and invalidates the cached result of Usage.
func (f *File) endAttrMutation() {
	f.mu.RUnlock()
	// after the unlock, because Usage takes the two locks in the opposite order
	f.invalidateUsage()
}

// beginAttrMutation prepares a file that is being evicted or rehydrated for a change of its
// attributes. It restores the saved timestamps before the change, and done saves the resulting
// ones. It holds the lock exclusively, so that no step changes the timestamps in between.
func (f *File) beginAttrMutation() (done func(), err error) {
	f.mu.Lock()
	fd, err := f.open(unix.O_RDONLY)
	if err == nil && f.state == Rehydrating {
		if err = linux.SetTimes(fd, f.transferInfo().times); err != nil {
			_ = unix.Close(fd)
		}
	}
	if err != nil {
		f.mu.Unlock()
		return nil, internalError(err)
	}
	return func() {
		if err := f.saveTimes(fd); err != nil {
			f.table.log.Warn("cannot persist a timestamp change; a crash would undo it", "err", err)
		}
		_ = unix.Close(fd)
		f.mu.Unlock()
		f.invalidateUsage()
	}, nil
}

// saveTimes saves the inode's current timestamps as the file's original ones, in memory and on
// N.uploaded.
func (f *File) saveTimes(fd int) error {
	if f.state != Rehydrating && f.state != Evicting {
		return nil
	}
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return err
	}
	f.ensureTransfer().times = linux.TimesOf(&st)
	if len(f.links) == 0 {
		return nil
	}
	dir, err := f.table.disk.OpenDir(f.transferInfo().markerLink.dir())
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	return setMarkerTimes(dir, f.transferInfo().markerLink.name, f.transferInfo().times)
}

// makeMutable takes the file one step closer to being mutable.
func (tr *Transfers) makeMutable(ctx context.Context, f *File, m Mutation) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch f.state {
	case Evicting:
		return tr.markers.undoEviction(f)
	case Uploaded:
		return tr.markers.endUpload("mutate:tombstone", f, byChange)
	case Remote, Rehydrating:
		if m.Kind == Truncate && m.Size == 0 {
			return tr.truncateRemote(f)
		}
		f.mu.Unlock()
		defer f.mu.Lock()
		return tr.rehydrateForWrite(ctx, f)
	}
	return nil
}

// truncateRemote turns a remote file into an empty local file. It needs neither the data nor the
// store, and cancels a rehydration in flight. The marker stays in N.uploaded until the file is
// named N.log again, so a crash before that leaves the segment unchanged. The caller holds the
// file's lock exclusively.
func (tr *Transfers) truncateRemote(f *File) error {
	fd, err := f.open(unix.O_RDWR)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if f.state == Remote {
		if err := tr.markers.copyMarkerOut("truncate:record", f, fd); err != nil {
			return err
		}
	}
	f.cancelRehydration()
	err = tr.disk.Step("truncate:empty", func() error {
		if err := unix.Ftruncate(fd, 0); err != nil {
			return linux.PathError("truncate", "", err)
		}
		return unix.Fsync(fd)
	})
	if err != nil {
		return err
	}
	if len(f.links) == 0 { // an unlinked file already has a tombstone
		tr.unlinked.makeLocal(f)
		return nil
	}
	if err := tr.markers.restoreLocalNames("truncate:name", f, Uploaded, byOperation); err != nil {
		return err
	}
	return tr.markers.endUpload("truncate:tombstone", f, byChange)
}

// rehydrateForWrite rehydrates a remote file before a write. It retries store errors until ctx
// ends, because the broker would halt on an error. It does not retry errors of the local disk or
// permanent errors of the store.
func (tr *Transfers) rehydrateForWrite(ctx context.Context, f *File) error {
	ctx = objstore.WithPriority(ctx, objstore.Waiting)
	name := "(unlinked)"
	f.mu.RLock()
	if l, ok := f.primaryLink(); ok {
		name = l.name
	}
	f.mu.RUnlock()
	tr.log.Warn("rehydrating a remote segment because of a write to it", "segment", name)
	for n := 0; ; n++ {
		err := tr.Rehydrate(ctx, f)
		if err == nil {
			tr.metrics.Rehydrated()
		}
		_, isStoreErr := errors.AsType[*storeError](err)
		if !isStoreErr || coldread.IsFinal(err) || objstore.IsDamaged(err) {
			return err
		}
		tr.log.Warn("a write to a remote segment is waiting for the store", "segment", name, "err", err)
		if !clock.Sleep(ctx, clock.Backoff(100*time.Millisecond, 10*time.Second, n)) {
			return ctx.Err()
		}
	}
}

// internalError converts an error about one of tierfs' own files to EIO if the broker could mistake
// it for an error about the name in its request. For example, a broker treats ENOENT from an unlink
// as success.
func internalError(err error) error {
	for _, errno := range []unix.Errno{unix.ENOENT, unix.ESTALE, unix.EEXIST, unix.ENOTDIR, unix.EISDIR} {
		if errors.Is(err, errno) {
			return fmt.Errorf("%v: %w", err, unix.EIO)
		}
	}
	return err
}
