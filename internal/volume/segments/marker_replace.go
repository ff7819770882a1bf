package segments

import (
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/marker"
)

// replaceMarker replaces the marker rec of a remote segment with next. N.uploaded has the new
// marker until the segment's inode has it. The tombstone for rec is written first, which is safe
// because the scan removes that tombstone if the inode still contains rec.
func (ms *markerSteps) replaceMarker(f *File, rec, next marker.Marker) error {
	fd, err := f.open(unix.O_RDWR)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	f.mu.Lock()
	defer f.mu.Unlock()
	at, ok := f.primaryLink()
	if f.state != Remote || f.rec != rec || !ok {
		return refuse(ReasonChanged)
	}
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return sys.PathError("stat", at.name, err)
	}
	if err := ms.deletions.CopyMarker("renew:tombstone", rec); err != nil {
		return err
	}
	dir, err := ms.disk.OpenDir(at.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	if err := ms.disk.Step("renew:record", func() error { return writeUploadedMarker(dir, at.name, next, timesOf(&st)) }); err != nil {
		return err
	}
	emptied, err := ms.writeInodeMarker("renew:mark", fd, next, timesOf(&st))
	if err != nil && !emptied {
		return err
	}
	f.rec, f.ensureTransfer().markerLink = next, at
	if err != nil { // the same state as after a disk error during an eviction
		f.setState(Rehydrating, byOperation)
		f.ensureTransfer().times = timesOf(&st)
		ms.log.Error("cannot write a segment's marker; using the marker in its .uploaded file", "segment", at.name, "err", err)
		return nil
	}
	err = ms.removeUploadedMarker("renew:beside", f)
	f.endTransfer()
	return err
}

// rebindStartFile keeps the start file of a segment valid after a switch to another copy.
func (ms *markerSteps) rebindStartFile(f *File, rec, next marker.Marker) error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	at, ok := f.primaryLink()
	if !ok || f.rec != next {
		return nil
	}
	dir, err := ms.disk.OpenDir(at.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	defer f.ensureUse().read.Invalidate() // the cached object may say that there is no start file
	return backing.RebindStartFile(dir, at.name, rec, next)
}
