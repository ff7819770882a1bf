package volume

import (
	"context"
	"errors"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
	"github.com/tierfs/tierfs/metrics/status"
)

// collectPlace adds the facts about the surroundings of the segment at a base offset, which may be
// missing. It fails with a [*Refused] if no segment follows.
func (d *Damage) collectPlace(p *Partition, start uint64, e *evidence) error {
	var first, successor segmentEntry
	d.table.mu.RLock()
	if i, _ := p.segments.find(start + 1); i < len(p.segments.entries) {
		first = p.segments.entries[0]
		successor = p.segments.entries[i]
	}
	e.compacted = p.isCompacted() || p.state.Never == layout.Compaction
	d.table.mu.RUnlock()
	if successor.file == nil {
		return refuse(status.ReasonChanged)
	}
	e.next = successor.start

	dir, err := d.disk.OpenDir(p.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)

	name := backing.SegmentName(start)
	marked := linux.Birth(dir, backing.UploadedName(name))
	e.unordered = marked == linux.UnknownBirth
	e.newFile = linux.Birth(dir, name) > marked
	e.newSuccessor = successor.file.birth() > marked
	e.newFirst = first.file.birth() > marked
	return nil
}

func (f *File) birth() int64 {
	fd, err := f.open(unix.O_PATH)
	if err != nil {
		return linux.UnknownBirth
	}
	defer unix.Close(fd)
	return linux.Birth(fd, "")
}

// collectContent adds the facts about the batches of the segment that is open as fd.
func (d *Damage) collectContent(ctx context.Context, fd int, e *evidence) error {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return linux.PathError("stat", backing.SegmentName(e.rec.Start), err)
	}
	e.backdated = st.Mtim.Nano() < linux.Birth(fd, "")
	e.empty = st.Size == 0
	if e.empty {
		return nil
	}

	defer linux.FindCold(fd, st.Size).Drop()
	summary, err := segment.Walk(diskpacer.Scan(ctx, fd, st.Size), st.Size, e.rec.Start, d.table.Broker().Format(), nil)
	if errno := unix.EIO; errors.As(err, &errno) && errno != unix.EIO {
		return err
	}
	e.invalid = err != nil
	e.badChecksums = e.invalid && !errors.Is(err, segment.ErrOrder)
	e.end = summary.End
	return ctx.Err()
}
