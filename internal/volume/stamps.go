package volume

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"sync/atomic"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/internal/volume/ownership"
)

// Stamps spares an eviction the comparison of a segment that an earlier daemon has verified.
//
// A stamp is an extended attribute of N.uploaded. It is a hash of the marker, of the segment's
// inode, size, mtime and ctime, and of a scope. No program can change the data and keep the ctime.
// The scope covers the events that leave the ctime alone:
//
//   - The series is a random number that a takeover and a clean unmount pass on. After a power cut,
//     or on a snapshot of a mounted disk, the mount begins a new one.
//   - The host fingerprint differs on a copy of the disk.
//   - The time at which an operator took ownership differs after a rollback.
//
// A missing or outdated stamp only costs a comparison. Stamps are therefore not synced, errors are
// ignored, and nothing ever has to find and remove them.
type Stamps struct {
	disk  *disk.Disk
	owner *ownership.Manager
	log   *slog.Logger

	series uint64 // never 0; does not change once the volume is in use
	scope  atomic.Pointer[string]
}

// open continues the series of the last mount if that mount ended cleanly, and otherwise begins one.
func (st *Stamps) open(takeover bool) {
	var last backing.CleanUnmount
	err := backing.ReadJSON(st.disk.State, backing.CleanUnmountFile, &last)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		st.log.Warn("cannot tell how the last mount ended; uploaded segments will be read again before their eviction", "err", err)
	}

	// Older versions leave the file in place, however their mount ends, but they claim the volume.
	olderVersionRan := takeover || last.Nonce != st.owner.SavedNonce()
	st.series = last.Series
	if err != nil || st.series == 0 || olderVersionRan {
		st.series = rand.Uint64() | 1
	}
	st.updateScope()
}

// Inherit continues the series of the mount's previous daemon, unless that is 0, and returns the
// series for the next daemon. The caller must not have begun to use the volume.
func (st *Stamps) Inherit(series uint64) uint64 {
	if series != 0 {
		st.series = series
		st.updateScope()
	}
	return st.series
}

// Mounted durably removes the record of the last unmount, so that the series ends if this mount dies.
// It is no part of [Open], because a mount that fails must leave the directory unchanged.
func (st *Stamps) Mounted() error {
	return st.disk.Point("mount:record", func() error {
		return disk.IgnoreENOENT(durable.Unlink(st.disk.State, backing.CleanUnmountFile))
	})
}

// Unmounted passes the series on to the next mount. The caller has unmounted the volume and stopped
// all its users.
func (st *Stamps) Unmounted() error {
	unmount := backing.CleanUnmount{Series: st.series, Nonce: st.owner.SavedNonce()}
	return st.disk.Step("unmount:record", func() error { return backing.WriteCleanUnmount(st.disk.State, unmount) })
}

// updateScope must be called after each change of the scope's parts.
func (st *Stamps) updateScope() {
	taken := st.disk.Housekeeping.Read().Taken
	st.scope.Store(new(fmt.Sprintf("%x %s %d", st.series, st.owner.HostFingerprint(), taken.UnixMicro())))
}

// write stamps a file whose data is known to be durable and to match its marker. Like the other
// methods that take a file, it needs the file's lock.
func (st *Stamps) write(f *File) { st.writeIn(*st.scope.Load(), f) }

func (st *Stamps) writeIn(scope string, f *File) {
	st.withStamp(scope, f, func(markerPath string, stamp [16]byte) {
		_ = unix.Lsetxattr(markerPath, backing.StampAttribute, stamp[:], 0)
	})
}

// isValid reports whether a file is uploaded, and unchanged since it got its stamp.
func (st *Stamps) isValid(f *File) bool { return st.isValidIn(*st.scope.Load(), f) }

func (st *Stamps) isValidIn(scope string, f *File) (valid bool) {
	st.withStamp(scope, f, func(markerPath string, stamp [16]byte) {
		var saved [16]byte
		n, err := unix.Lgetxattr(markerPath, backing.StampAttribute, saved[:])
		valid = err == nil && n == len(saved) && saved == stamp
	})
	return valid
}

// keep is called before the mount changes a file's attributes or name, and renew afterwards. Only a
// valid stamp is renewed, so that a chmod cannot hide an earlier change of the data.
func (st *Stamps) keep(f *File) (renew func()) {
	scope := *st.scope.Load()
	if !st.isValidIn(scope, f) {
		return func() {}
	}
	return func() { st.writeIn(scope, f) }
}

// withStamp calls use with the stamp that an uploaded file would get now. It does nothing for a file
// in another state, or after an error.
func (st *Stamps) withStamp(scope string, f *File, use func(markerPath string, stamp [16]byte)) {
	if f.state != Uploaded {
		return
	}

	fd, err := f.open(unix.O_PATH)
	if err != nil {
		return
	}
	defer unix.Close(fd)
	var attr unix.Stat_t
	if err := unix.Fstat(fd, &attr); err != nil {
		return
	}

	at := f.transferInfo().markerLink
	dir, err := st.disk.OpenDir(at.dir())
	if err != nil {
		return
	}
	defer unix.Close(dir)

	facts := fmt.Sprintf("%s %s %d %d %d %x", scope, f.handle, attr.Size, attr.Mtim.Nano(), attr.Ctim.Nano(), f.rec.Marshal())
	use(procPath(dir, backing.UploadedName(at.name)), xxh3.HashString128(facts).Bytes())
}

// beginSharedAttrMutation returns the function that ends a change of the attributes, for which the
// caller holds the file's lock shared.
func (f *File) beginSharedAttrMutation() (done func()) {
	end := f.doneFuncs().attributes
	if f.state != Uploaded { // the kernel sends the timestamps of active segments all the time
		return end
	}

	renewStamp := f.table.stamps.keep(f)
	return func() {
		renewStamp()
		end()
	}
}
