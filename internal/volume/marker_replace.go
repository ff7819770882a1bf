package volume

import (
	"errors"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/status"
)

// switchSteps are the names of the steps of a [backing.Switch].
type switchSteps struct{ intent, adopt, abort, intentGone string }

// switchMarker calls adopt to take the reference in next, and then replaces the marker rec of a
// remote or damaged segment with next.
func (ms *markerSteps) switchMarker(steps switchSteps, f *File, rec, next marker.Marker, adopt func() error) error {
	return backing.Switch{
		Intents: ms.disk.Intents, Step: ms.disk.Step, IntentStep: steps.intent, RemoveStep: steps.intentGone,
		Adopt: func() error { return ms.disk.Point(steps.adopt, adopt) },
		Replace: func() (bool, error) {
			replaced, err := ms.replaceMarker(f, rec, next)
			if !replaced {
				return false, err
			}
			ms.table.fileChanged(f) // the manifest must list the new marker
			if err := ms.rebindStartFile(f, rec, next); err != nil {
				ms.log.Warn("a startup of the broker will read this segment from the store", "upload", backing.UploadFile(next), "err", err)
			}
			return true, err
		},
		Abort: func(intent string, cause error) error {
			return errors.Join(cause, ms.deletions.MoveMarker(steps.abort, ms.disk.Intents, intent, next))
		},
	}.Run(next)
}

// replaceMarker replaces the marker rec of a remote segment with next. N.uploaded has the new
// marker until the segment's inode has it. The tombstone for rec is written first, which is safe
// because the scan removes that tombstone if the inode still contains rec.
func (ms *markerSteps) replaceMarker(f *File, rec, next marker.Marker) (replaced bool, err error) {
	fd, err := f.open(unix.O_RDWR)
	if err != nil {
		return false, err
	}
	defer unix.Close(fd)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state == Uploaded && *f.rec == rec && ms.damage.isSuspect(f) {
		return ms.replaceSuspectMarker(f, next)
	}

	at, ok := f.primaryLink()
	if f.state != Remote || *f.rec != rec || !ok {
		return false, refuse(status.ReasonChanged)
	}
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return false, linux.PathError("stat", at.name, err)
	}
	if err := ms.deletions.CopyMarker("renew:tombstone", rec); err != nil {
		return false, err
	}
	dir, err := ms.disk.OpenDir(at.dir())
	if err != nil {
		return false, err
	}
	defer unix.Close(dir)
	write := func() error { return writeUploadedMarker(dir, at.name, next, linux.TimesOf(&st)) }
	if err := ms.disk.Step("renew:record", write); err != nil {
		return false, err
	}
	emptied, err := ms.writeInodeMarker("renew:mark", fd, next, linux.TimesOf(&st))
	if err != nil && !emptied {
		return false, err
	}
	f.rec = new(next)
	f.ensureTransfer().markerLink = at
	if err != nil { // the same state as after a disk error during an eviction
		f.setState(Rehydrating, byOperation)
		f.ensureTransfer().times = linux.TimesOf(&st)
		ms.log.Error("cannot write a segment's marker; using the marker in its .uploaded file", "segment", at.name, "err", err)
		return true, nil
	}
	err = ms.removeUploadedMarker("renew:beside", f)
	f.endTransfer()
	return true, err
}

// replaceSuspectMarker is replaceMarker for a suspect. The scan would take an early tombstone for the
// end of the upload, so the old marker waits as an intent. The caller holds the file's lock exclusively.
func (ms *markerSteps) replaceSuspectMarker(f *File, next marker.Marker) (replaced bool, err error) {
	rec := *f.rec
	at := f.transferInfo().markerLink
	dir, err := ms.disk.OpenDir(at.dir())
	if err != nil {
		return false, err
	}
	defer unix.Close(dir)

	intent := backing.UploadFile(rec)
	if err := ms.disk.Step("renew:intent", func() error { return marker.Write(ms.disk.Intents, intent, rec) }); err != nil {
		return false, err
	}

	damage := backing.ReadDamage(dir, at.name)
	err = ms.disk.Step("renew:record", func() error { return writeSuspectMarker(dir, at.name, next, damage) })
	if err != nil {
		if now, _ := marker.Read(dir, backing.UploadedName(at.name)); now != next {
			return false, err
		}
	}

	f.rec = new(next)
	if err != nil { // the new marker may not be durable
		return true, err
	}
	return true, ms.deletions.MoveMarker("renew:tombstone", ms.disk.Intents, intent, rec)
}

// rebindStartFile keeps the start file of a segment valid after its marker was replaced. A start
// file records the incarnation and the upload.
func (ms *markerSteps) rebindStartFile(f *File, rec, next marker.Marker) error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	at, ok := f.primaryLink()
	sameUpload := next.Incarnation == rec.Incarnation && next.UploadID == rec.UploadID
	if !ok || *f.rec != next || sameUpload {
		return nil
	}
	dir, err := ms.disk.OpenDir(at.dir())
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	defer f.ensureUse().read.Invalidate() // the cached object may say that there is no start file
	return backing.RebindStartFile(dir, at.name, rec, next)
}
