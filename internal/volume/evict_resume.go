package volume

import (
	"context"
	"errors"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/status"
)

// resume evicts a file whose eviction or rehydration was interrupted. The inode may still have all
// the data. The kernel, which outlives a daemon, may also have dirty pages of it.
func (e *eviction) resume(ctx context.Context) error {
	if err := e.keepIfLastCopy(ctx); err != nil {
		return err
	}

	// An inode of the full size may have been interrupted before its dirty pages were drained.
	var st unix.Stat_t
	if err := unix.Fstat(e.fd, &st); err != nil {
		return linux.PathError("stat", e.name, err)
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
//
// For example, the machine crashes right after the rename to N.remote, and a lifecycle rule deletes
// the object before the next mount. Finishing that eviction would destroy the only copy.
func (e *eviction) keepIfLastCopy(ctx context.Context) error {
	f := e.s.File
	f.mu.RLock()
	rec := *f.rec
	state := f.state
	f.mu.RUnlock()

	var st unix.Stat_t
	if err := unix.Fstat(e.fd, &st); err != nil {
		return linux.PathError("stat", "", err)
	}
	if st.Size != rec.Size { // the inode has no complete copy to keep
		return nil
	}

	why, err := e.whyKeep(ctx, rec)
	if err != nil || why == "" {
		return err
	}

	// In this state the right size proves nothing, because a download may have been unfinished.
	if state == Rehydrating {
		intact, err := e.reader.IsLocalCopy(ctx, e.fd, rec)
		if err != nil {
			return refuseWithoutKey(err)
		}
		if !intact {
			return nil
		}

		if err := e.Rehydrate(ctx, f); err != nil { // an intact inode needs no download
			return err
		}
		return refuse(why)
	}

	// In the state Evicting the data is untouched, and the file only needs its name back.
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state != Evicting || f.transferInfo().evicting {
		return refuse(status.ReasonChanged)
	}
	if err := e.markers.undoEviction(f); err != nil {
		return err
	}
	return refuse(why)
}

// whyKeep returns why the store's object cannot replace the local data, or "" if it can.
func (e *eviction) whyKeep(ctx context.Context, rec marker.Marker) (layout.Reason, error) {
	if e.awaitsRenewal() {
		return status.ReasonRenewing, nil
	}
	if e.storeCheck.requiresReadBack() { // the next eviction starts from the beginning, and does that
		return status.ReasonChanged, nil
	}

	stored, err := e.storeCheck.checkStored(ctx, rec)
	switch {
	case errors.Is(err, objstore.ErrArchived): // it cannot be read, so it is no better than a lost one
		return status.ReasonArchived, nil
	case err != nil || stored:
		return "", err
	}
	return status.ReasonLost, nil
}

// finish takes an interrupted file to the state Remote.
func (e *eviction) finish() error {
	f := e.s.File
	defer e.table.notifyAttrChange(f.handle)
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.isInterrupted() {
		return refuse(status.ReasonChanged)
	}

	// The rename to N.remote may not be durable yet, and must be before the truncation.
	for _, l := range f.links {
		if err := e.disk.Step("evict:dirsync", func() error { return e.disk.SyncDir(l.dir()) }); err != nil {
			return err
		}
	}
	return e.markers.convertToMarker("evict", f, e.fd)
}
