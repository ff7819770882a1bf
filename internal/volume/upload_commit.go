package volume

import (
	"errors"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/status"
)

// Commit durably writes the upload's marker to N.uploaded. The caller must have verified every
// object in the store. Commit fails with a [*Refused] if the segment has changed since it was read.
// If the marker is not written, the objects get a tombstone.
func (u *Upload) Commit() error {
	if err := u.commit(); err != nil {
		return errors.Join(err, u.Abort())
	}
	return u.transfers.disk.Step("upload:intent-gone", func() error {
		return durable.Unlink(u.transfers.disk.Intents, backing.UploadFile(u.Record))
	})
}

func (u *Upload) commit() error {
	if err := u.refuseIfUnverified(); err != nil {
		return err
	}
	f := u.file
	dir, err := u.transfers.disk.OpenDir(u.logLink.dir())
	if errors.Is(err, unix.ESTALE) {
		return refuse(status.ReasonGone)
	}
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state != Local || f.changes.Load() != u.changes {
		return refuse(status.ReasonChanged)
	}
	if u.p.isTieringOff() {
		return refuse(status.ReasonTieringOff)
	}
	if !slices.Contains(f.links, u.logLink) {
		return refuse(status.ReasonGone)
	}
	name := backing.UploadedName(u.logLink.name)
	// the marker of an earlier segment with this name; see addHoles
	if old, err := marker.Read(dir, name); err == nil {
		if err := u.transfers.deletions.MoveMarker("upload:tombstone", dir, name, old); err != nil {
			return err
		}
	}
	err = u.transfers.disk.Step("upload:record", func() error { return marker.Write(dir, name, u.Record) })
	if err != nil {
		// The marker may exist despite the error. The tombstone that Commit writes next invalidates
		// it.
		_ = durable.Unlink(dir, name)
		return err
	}
	f.setState(Uploaded, byOperation)
	f.rec = new(u.Record)
	f.adopted = len(u.Objects) == 0
	*f.ensureTransfer() = fileTransfer{markerLink: u.logLink}
	if u.goodCopy.chosen {
		u.transfers.damage.Suspect(f)
	} else {
		u.transfers.stamps.write(f)
	}
	u.transfers.table.fileChangedLocked(f)
	return nil
}

// Adopted reports whether the last upload of a file by this process sent no object, because another
// volume had uploaded the same bytes.
func (*Transfers) Adopted(f *File) bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.adopted
}

// Abort turns the intent into a tombstone, so that any uploaded objects are deleted later.
func (u *Upload) Abort() error {
	if u.share.aborted {
		return nil
	}
	intent := backing.UploadFile(u.Record)
	err := u.transfers.deletions.MoveMarker("upload:abort", u.transfers.disk.Intents, intent, u.Record)
	u.share.aborted = err == nil
	return err
}
