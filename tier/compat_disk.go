package tier

import (
	"context"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/volume/disk"
)

// ErrLocked reports that another process is serving the volume.
var ErrLocked = backing.ErrServed

// Known reports whether tierfs has mounted the backing directory before.
func Known(root int) (bool, error) { return disk.Known(root) }

// CheckRoom refills the reserve and clears the full condition, if there is enough free space.
//
// Deprecated: Use Disk.Reserve.Resize of [Volume.Parts].
func (v *Volume) CheckRoom() { v.parts.Disk.Reserve.Resize() }

// CloseSource saves the root's attributes for the mount, and then makes the backing directory
// inaccessible to all users but root.
//
// Deprecated: Use Disk.RestrictAccess of [Volume.Parts].
func (v *Volume) CloseSource() error { return v.parts.Disk.RestrictAccess() }

// Full reports whether the broker's writes must fail, because the disk or a quota has no free
// space. See [reserve.Reserve.Full].
func (v *Volume) Full() bool { return v.parts.Disk.Reserve.Full() }

// Housekeeping returns the persistent state of the volume's comparisons with the store. See
// [disk.Housekeeping.Read].
func (v *Volume) Housekeeping() backing.Housekeeping { return v.parts.Disk.Housekeeping.Read() }

// Late runs a write-back of dirty pages, with space from the reserve if necessary (see
// Reserve.Writeback of package reserve).
//
// Deprecated: Use Disk.Reserve.Writeback of [Volume.Parts].
func (v *Volume) Late(ctx context.Context, do func() error) error {
	return v.parts.Disk.Reserve.Writeback(ctx, do)
}

// LateReserve returns the current size of the write-back reserve in bytes.
//
// Deprecated: Use Disk.Reserve.ForWriteback of [Volume.Parts].
func (v *Volume) LateReserve() int64 { return v.parts.Disk.Reserve.ForWriteback() }

// LockFD returns the locked descriptor of .tierfs/lock, which belongs to the volume. See
// [disk.Disk.LockFD].
func (v *Volume) LockFD() int { return v.parts.Disk.LockFD() }

// Mapped is Late for dirty pages of a memory mapping while the write-back cache is off. See
// [reserve.Reserve.Mapped].
func (v *Volume) Mapped(do func() error) error { return v.parts.Disk.Reserve.Mapped(do) }

// NoteHousekeeping durably changes the state that [Volume.Housekeeping] returns. See
// [disk.Housekeeping.Update].
func (v *Volume) NoteHousekeeping(change func(*backing.Housekeeping)) error {
	return v.parts.Disk.Housekeeping.Update(change)
}

// OnFull sets the function that is called when the result of Full has changed. See
// [reserve.Reserve.OnFull].
func (v *Volume) OnFull(f func(full bool)) { v.parts.Disk.Reserve.OnFull(f) }

// RootAttr returns the attributes of the mount's root as the broker sees them. See
// [disk.Disk.RootAttr].
func (v *Volume) RootAttr() (RootAttr, error) { return v.parts.Disk.RootAttr() }

// SetRootAttr durably stores the attributes of the mount's root as the broker sees them. See
// [disk.Disk.SetRootAttr].
func (v *Volume) SetRootAttr(a RootAttr) error { return v.parts.Disk.SetRootAttr(a) }

// StateDir returns a descriptor of .tierfs, which is the default location of the chunk cache.
func (v *Volume) StateDir() int { return v.parts.Disk.State }

// Unswapped calls read, which lists the directory that is open as dir. See
// [disk.Disk.WithoutSwapsAt].
func (v *Volume) Unswapped(dir int, read func() error) error {
	return v.parts.Disk.WithoutSwapsAt(dir, read)
}

// WhyFull returns the error for the broker's writes while the volume is full: ENOSPC, EDQUOT, or
// the error that the backing file system returns for every write, such as EROFS. See
// [reserve.Reserve.WhyFull].
func (v *Volume) WhyFull() unix.Errno { return v.parts.Disk.Reserve.WhyFull() }

// WritesThrough reports that the write-back cache is off despite Options.DirtyCap, so that no space
// is reserved for it. See [reserve.Reserve.NoWriteback].
func (v *Volume) WritesThrough() { v.parts.Disk.Reserve.NoWriteback() }

// Wrote reports a write-back that succeeded outside of [Volume.Late]. See [reserve.Reserve.Wrote].
func (v *Volume) Wrote() { v.parts.Disk.Reserve.Wrote() }

// RoomForSmall reports whether a thread may create a file, or write to a file without records,
// although the volume is full.
//
// Deprecated: Use Startups.AllowsSmallWrite of [Volume.Parts].
func (v *Volume) RoomForSmall(tid uint32) bool { return v.parts.Startups.AllowsSmallWrite(tid) }

// WithRoom runs a request that may need a little disk space, such as a new file or a few bytes.
//
// Deprecated: Use Startups.WithFreeSpace of [Volume.Parts].
func (v *Volume) WithRoom(ctx context.Context, do func() error) error {
	return v.parts.Startups.WithFreeSpace(ctx, do)
}
