package tier

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/objstore"
)

// Kind is what a mutation does.
type Kind uint8

// The kinds of mutation. Attr leaves the bytes alone: mode, owner, times, xattrs.
const (
	Write Kind = iota
	Truncate
	Allocate
	Attr
)

// Mutation is a change of a file that is about to be made.
type Mutation struct {
	Kind Kind
	Size int64 // of Truncate: the size to come
}

// Mutate makes a file ready for a change of its bytes or attributes: the caller
// makes the change right after, on its own descriptor, and then calls done. In
// between the file's lock is held shared.
//
// A file whose object exists loses it first, durably. A remote file is brought
// back whole, which waits for the store until ctx ends; only a truncation to 0
// does not need its bytes.
func (f *File) Mutate(ctx context.Context, m Mutation) (done func(), err error) {
	for {
		f.mu.RLock()
		switch {
		case f.state == Local && m.Kind != Attr:
			f.mutating.Add(1) // before changes: see changesIfIdle
			f.changes.Add(1)
			f.dirty.Store(true)
			if m.Kind == Write {
				f.noteWriter(coldread.Caller(ctx))
			}
			return f.doneFuncs().bytes, nil
		case m.Kind == Attr && f.state != Leaving && f.state != Filling:
			return f.doneFuncs().attributes, nil
		case f.state == Quarantined:
			why := f.transferInfo().quarantineReason
			f.mu.RUnlock()
			return nil, quarantined(why)
		}
		f.mu.RUnlock()
		if m.Kind == Attr {
			return f.beginAttrMutation()
		}
		if err := f.makeMutable(ctx, m); err != nil {
			return nil, internalError(err)
		}
	}
}

// mutationDoneFuncs are what Mutate returns, made once for each file: a WRITE must not allocate.
type mutationDoneFuncs struct{ bytes, attributes func() }

func (f *File) doneFuncs() *mutationDoneFuncs {
	use := f.ensureUse()
	if have := use.doneFuncs.Load(); have != nil {
		return have
	}
	return loadOrInit(&use.doneFuncs, func() *mutationDoneFuncs { return &mutationDoneFuncs{f.endMutation, f.endAttrMutation} })
}

// endMutation ends a mutation of the bytes.
func (f *File) endMutation() {
	f.mutating.Add(-1)
	f.mu.RUnlock()
}

// endAttrMutation ends a mutation of the attributes, which Usage must not remember.
func (f *File) endAttrMutation() {
	f.mu.RUnlock()
	f.ensureUse().sizes.Load().invalidate() // not under the lock: Usage takes the two the other way round
}

// beginAttrMutation makes a file that is on the way ready for a change of its attributes:
// the times that were kept for it are those that the change finds and leaves. It
// holds the lock exclusively, so that no step moves the times meanwhile.
func (f *File) beginAttrMutation() (done func(), err error) {
	f.mu.Lock()
	fd, err := f.open(unix.O_RDONLY)
	if err == nil && f.state == Filling {
		if err = restoreTimes(fd, f.transferInfo().times); err != nil {
			_ = unix.Close(fd)
		}
	}
	if err != nil {
		f.mu.Unlock()
		return nil, internalError(err)
	}
	return func() {
		if err := f.saveTimes(fd); err != nil {
			f.v.log.Warn("cannot persist a timestamp change; a crash would undo it", "err", err)
		}
		_ = unix.Close(fd)
		f.mu.Unlock()
		f.ensureUse().sizes.Load().invalidate()
	}, nil
}

// saveTimes takes the inode's times for the file's own, also beside it.
func (f *File) saveTimes(fd int) error {
	if f.state != Filling && f.state != Leaving {
		return nil
	}
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return err
	}
	f.ensureTransfer().times = timesOf(&st)
	if len(f.links) == 0 {
		return nil
	}
	dir, err := f.v.openDir(f.transferInfo().markerLink.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	return setMarkerTimes(dir, f.transferInfo().markerLink.name, f.transferInfo().times)
}

// makeMutable takes the file one step closer to Local.
func (f *File) makeMutable(ctx context.Context, m Mutation) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch f.state {
	case Leaving:
		return f.v.undoEviction(f)
	case Uploaded:
		return f.v.tombstoneUpload("mutate:tombstone", f)
	case Remote, Filling:
		if m.Kind == Truncate && m.Size == 0 {
			return f.v.truncateRemote(f)
		}
		f.mu.Unlock()
		defer f.mu.Lock()
		return f.v.rehydrateForWrite(ctx, f)
	}
	return nil
}

// truncateRemote makes a remote file an empty local one. Its bytes are not needed,
// so neither is the store, and a rehydration under way ends. Until the file has its
// own name the record stands beside it: a crash before that leaves the segment as
// it was. The caller holds the file's lock exclusively.
func (v *Volume) truncateRemote(f *File) error {
	fd, err := f.open(unix.O_RDWR)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if f.state == Remote {
		if err := v.copyMarkerOut("truncate:record", f, fd); err != nil {
			return err
		}
	}
	f.cancelRehydration()
	err = v.step("truncate:empty", func() error {
		if err := unix.Ftruncate(fd, 0); err != nil {
			return sys.PathError("truncate", "", err)
		}
		return unix.Fsync(fd)
	})
	if err != nil {
		return err
	}
	if len(f.links) == 0 { // its tombstone is there
		v.unlinked.makeLocal(f)
		return nil
	}
	if err := v.restoreLocalNames("truncate:name", f, Uploaded, byOperation); err != nil {
		return err
	}
	return v.tombstoneUpload("truncate:tombstone", f)
}

// rehydrateForWrite brings a remote file back because a write needs it. It waits
// for the store without limit: the broker would halt on an error. What the disk
// below fails is not waited for, nor what is final.
func (v *Volume) rehydrateForWrite(ctx context.Context, f *File) error {
	ctx = objstore.WithPriority(ctx, objstore.Waiting)
	name := "(unlinked)"
	f.mu.RLock()
	if l, ok := f.primaryLink(); ok {
		name = l.name
	}
	f.mu.RUnlock()
	v.log.Warn("rehydrating a remote segment because of a write to it", "segment", name)
	for backoff := 100 * time.Millisecond; ; backoff = min(2*backoff, 10*time.Second) {
		err := v.Rehydrate(ctx, f)
		if err == nil {
			v.opt.Metrics.Rehydrated()
		}
		if _, isStoreErr := errors.AsType[*storeError](err); !isStoreErr || coldread.IsFinal(err) {
			return err
		}
		v.log.Warn("a write to a remote segment is waiting for the store", "segment", name, "err", err)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(backoff):
		}
	}
}

// internalError is for errors about files that tierfs keeps for itself: what is wrong with
// them must not look like an answer about a name that the broker gave. A broker
// takes "no such file" of an unlink for success.
func internalError(err error) error {
	for _, errno := range []unix.Errno{unix.ENOENT, unix.ESTALE, unix.EEXIST, unix.ENOTDIR, unix.EISDIR} {
		if errors.Is(err, errno) {
			return fmt.Errorf("%v: %w", err, unix.EIO)
		}
	}
	return err
}
