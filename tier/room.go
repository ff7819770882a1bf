package tier

import (
	"context"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/coldread"
)

// Whether there is room on the disk is the reserve's to say, and who starts is known to the volume: what follows joins the two.

// LateReserve is how many bytes of the reserve for writeback are there now. A mount may begin to write back if they are no less than
// Options.DirtyCap; one that does already goes on with what is left.
func (v *Volume) LateReserve() int64 { return v.reserve.ForWriteback() }

// WritesThrough tells that the kernel gathers no writes, although Options.DirtyCap said that it may: then nothing is kept for them.
func (v *Volume) WritesThrough() { v.reserve.NoWriteback() }

// Full reports whether the broker's writes have to fail, because the disk or a quota has no room. It is one atomic load.
func (v *Volume) Full() bool { return v.reserve.Full() }

// WhyFull is the error for the broker's writes while the volume is full: ENOSPC, EDQUOT, or what the disk below answers to every
// write, such as EROFS.
func (v *Volume) WhyFull() unix.Errno { return v.reserve.WhyFull() }

// OnFull names the function that is told when the answer of Full has changed. It is called with no lock held, also from within Late:
// it must not wait for the kernel or for a late write.
func (v *Volume) OnFull(f func(full bool)) { v.reserve.OnFull(f) }

// CheckRoom completes the reserve, and ends that the volume is full, if there is room. The background calls it regularly; it costs
// nothing while the reserve is whole.
func (v *Volume) CheckRoom() { v.reserve.Resize() }

// Wrote is told of a write of what the kernel has accepted that found room outside of [Volume.Late], which calls it by itself.
func (v *Volume) Wrote() { v.reserve.Wrote() }

// Late runs a write of bytes that the kernel has accepted, with room from the reserve if it must be: see Reserve.Writeback of package reserve.
// do calls [File.Mutate] itself, because it may hold no lock of the file between two tries.
func (v *Volume) Late(ctx context.Context, do func() error) error {
	return v.reserve.Writeback(ctx, do)
}

// Mapped is Late for pages that somebody has changed in memory, where the kernel gathers no other writes: do does not wait for room.
func (v *Volume) Mapped(do func() error) error { return v.reserve.Mapped(do) }

// WithRoom runs what the caller named in ctx asks for and what may take a little room of the disk: a new file, a few bytes. For a
// broker that starts it waits for room: see Reserve.WithRoom of package reserve.
func (v *Volume) WithRoom(ctx context.Context, do func() error) error {
	return v.reserve.WithRoom(ctx, func() bool { return v.Starting(coldread.Caller(ctx)) }, do)
}

// RoomForSmall reports whether a thread may make a file, or write into one that takes no records, although the volume is full. A
// broker that starts always may; for others see Reserve.RoomForSmall of package reserve.
func (v *Volume) RoomForSmall(tid uint32) bool { return v.reserve.RoomForSmall() || v.Starting(tid) }

// TakesRecords reports whether what is written into the file are records of a topic: it is a segment, and not of the cluster's own
// metadata.
func (f *File) TakesRecords() bool { return f.startFile() == laterSegment }

// AdmitStart fails if the file is a segment, a thread that is about to open it for writing is of a broker that starts, and there is
// not the room for a start. It decides once a start. One that goes on since before a takeover is let in: it may have used its room.
func (f *File) AdmitStart(tid uint32) error {
	if err := f.v.seeder.beforeOpen(f); err != nil {
		return err
	}
	if what := f.startFile(); what != firstSegment && what != laterSegment || !f.v.Starting(tid) || f.v.cold.Admit(tid, f.v.mayStart) {
		return nil
	}
	return fmt.Errorf("not enough free space for broker startup: %w", unix.ENOSPC)
}

func (v *Volume) mayStart(pid uint32, inherited bool) bool {
	need, has := v.reserve.RoomForStart()
	if has >= need || inherited {
		return true
	}
	v.log.Error("the disk is full; blocking broker startup, because the broker would truncate its log; free some space and start the broker again", "pid", pid, "need", need, "free", has)
	return false
}

// countPartitions takes directories that are still to be read for partitions.
func (v *Volume) countPartitions() int {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return len(v.partitions) + v.Unread()
}
