package segments

import (
	"context"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/volume/coldread"
)

// LateReserve returns the current size of the write-back reserve in bytes. A mount may enable the
// write-back cache if that is at least Options.DirtyCap. A mount that has enabled it continues with
// whatever is left.
func (v *Volume) LateReserve() int64 { return v.reserve.ForWriteback() }

// WritesThrough reports that the write-back cache is off despite Options.DirtyCap, so that no space
// is reserved for it.
func (v *Volume) WritesThrough() { v.reserve.NoWriteback() }

// Full reports whether the broker's writes must fail, because the disk or a quota has no free space.
// It costs one atomic load.
func (v *Volume) Full() bool { return v.reserve.Full() }

// WhyFull returns the error for the broker's writes while the volume is full: ENOSPC, EDQUOT, or the
// error that the backing file system returns for every write, such as EROFS.
func (v *Volume) WhyFull() unix.Errno { return v.reserve.WhyFull() }

// OnFull sets the function that is called when the result of Full has changed. The function is
// called with no lock held, also from within Late. It must not wait for the kernel or a write-back.
func (v *Volume) OnFull(f func(full bool)) { v.reserve.OnFull(f) }

// CheckRoom refills the reserve and clears the full condition, if there is enough free space. A
// background loop calls it regularly. It costs nothing while the reserve is complete.
func (v *Volume) CheckRoom() { v.reserve.Resize() }

// Wrote reports a write-back that succeeded outside of [Volume.Late].
func (v *Volume) Wrote() { v.reserve.Wrote() }

// Late runs a write-back of dirty pages, with space from the reserve if necessary (see
// Reserve.Writeback of package reserve). do must call [File.Mutate] itself, because no file lock
// may be held between two attempts.
func (v *Volume) Late(ctx context.Context, do func() error) error {
	return v.reserve.Writeback(ctx, do)
}

// Mapped is Late for dirty pages of a memory mapping while the write-back cache is off. It does not
// wait for free space.
func (v *Volume) Mapped(do func() error) error { return v.reserve.Mapped(do) }

// WithRoom runs a request that may need a little disk space, such as a new file or a few bytes. If
// the caller in ctx is a starting broker, it waits for free space: see Reserve.WithRoom of package
// reserve.
func (v *Volume) WithRoom(ctx context.Context, do func() error) error {
	return v.reserve.WithRoom(ctx, func() bool { return v.Starting(coldread.Caller(ctx)) }, do)
}

// RoomForSmall reports whether a thread may create a file, or write to a file without records,
// although the volume is full. A starting broker always may. For other threads, see
// Reserve.RoomForSmall of package reserve.
func (v *Volume) RoomForSmall(tid uint32) bool { return v.reserve.RoomForSmall() || v.Starting(tid) }
