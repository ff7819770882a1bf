package tier

import (
	"context"
	"errors"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/objstore"
)

// resume takes a file that stopped half way on to its end. Its inode may have all bytes,
// and the kernel, which outlives a daemon, more of them.
func (e *eviction) resume(ctx context.Context) error {
	if err := e.keepIfLastCopy(ctx); err != nil {
		return err
	}
	var st unix.Stat_t
	if err := unix.Fstat(e.fd, &st); err != nil {
		return sys.PathError("stat", e.name, err)
	}
	if st.Size == e.s.Record.Size {
		if err := e.drainDirtyPages(ctx); err != nil {
			return err
		}
	}
	return e.finish()
}

// keepIfLastCopy asks the store for the object of a file that stopped half way, if the inode
// may still have all bytes. It fails with a [*Refused] if they are the last copy: then
// they are the segment's local file again, and the next eviction sees what is lost.
func (e *eviction) keepIfLastCopy(ctx context.Context) error {
	v, f := e.v, e.s.File
	f.mu.RLock()
	rec, state := f.rec, f.state
	f.mu.RUnlock()
	var st unix.Stat_t
	if err := unix.Fstat(e.fd, &st); err != nil {
		return sys.PathError("stat", "", err)
	}
	if st.Size != rec.Size {
		return nil
	}
	stored, err := v.checkStored(ctx, rec)
	why := ReasonLost
	if errors.Is(err, objstore.ErrArchived) {
		why, err = ReasonArchived, nil
	}
	if stored || err != nil {
		return err
	}
	if state == Filling {
		if complete, err := matchesMarker(ctx, e.fd, rec); !complete || err != nil {
			return err // nothing is left that an object could be made of
		}
		if err := v.Rehydrate(ctx, f); err != nil {
			return err
		}
		return refuse(why)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state != Leaving || f.transferInfo().evicting {
		return refuse(ReasonChanged)
	}
	if err := v.undoEviction(f); err != nil {
		return err
	}
	return refuse(why)
}

// finish takes a file that stopped half way on to its end: it is remote.
func (e *eviction) finish() error {
	v, f := e.v, e.s.File
	defer v.notifyAttrChange(f.handle)
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.isInterrupted() {
		return refuse(ReasonChanged)
	}
	for _, l := range f.links {
		if err := v.step("evict:dirsync", func() error { return v.syncDir(l.dir) }); err != nil {
			return err
		}
	}
	return v.convertToMarker("evict", f, e.fd)
}
