package segments

import (
	"context"
	"errors"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/objstore"
)

// resume evicts a file whose eviction or rehydration was interrupted. The inode may still have all
// the data. The kernel, which outlives a daemon, may also have dirty pages of it.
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

// keepIfLastCopy checks that the store has the object of an interrupted file whose inode may still
// have all the data. If the inode is the last readable copy, keepIfLastCopy makes it the segment's
// local file again and fails with a [*Refused]. The next eviction then handles the lost object.
func (e *eviction) keepIfLastCopy(ctx context.Context) error {
	f := e.s.File
	f.mu.RLock()
	rec := f.rec
	state := f.state
	f.mu.RUnlock()
	var st unix.Stat_t
	if err := unix.Fstat(e.fd, &st); err != nil {
		return sys.PathError("stat", "", err)
	}
	if st.Size != rec.Size {
		return nil
	}
	stored, err := e.storeCheck.checkStored(ctx, rec)
	why := ReasonLost
	if errors.Is(err, objstore.ErrArchived) {
		why = ReasonArchived
		err = nil
	}
	if stored || err != nil {
		return err
	}
	if state == Rehydrating {
		if complete, err := e.reader.IsLocalCopy(ctx, e.fd, rec); !complete || err != nil {
			return refuseWithoutKey(err) // nil if the inode has no intact data to upload again
		}
		if err := e.Rehydrate(ctx, f); err != nil {
			return err
		}
		return refuse(why)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state != Evicting || f.transferInfo().evicting {
		return refuse(ReasonChanged)
	}
	if err := e.markers.undoEviction(f); err != nil {
		return err
	}
	return refuse(why)
}

// finish takes an interrupted file to the state Remote.
func (e *eviction) finish() error {
	f := e.s.File
	defer e.table.notifyAttrChange(f.handle)
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.isInterrupted() {
		return refuse(ReasonChanged)
	}
	for _, l := range f.links {
		if err := e.disk.Step("evict:dirsync", func() error { return e.disk.SyncDir(l.dir) }); err != nil {
			return err
		}
	}
	return e.markers.convertToMarker("evict", f, e.fd)
}
