package evict

import (
	"context"

	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/retention"
)

// relieve evicts until the disk usage is at most low percent. Compacted partitions that overflow
// come last, because the log cleaner downloads them again in each pass. Further ones begin to
// overflow only if the usage would otherwise stay above high percent.
func (e *Evictor) relieve(ctx context.Context, disk Disk, high, low int, pass *pass) {
	// The backlog is counted first. A segment whose upload ends during the evictions would otherwise
	// count neither as freed nor as waiting.
	backlog, _ := e.uploads.UnuploadedBytes()

	table := e.Volume.Table
	freed := e.free(ctx, disk.over(low), pass, func(p *volume.Partition) bool { return !table.Overflows(p) })
	if freed < disk.over(low) {
		freed += e.free(ctx, disk.over(low)-freed, pass, table.Overflows)
	}

	// An outage or a pause does not show that the other partitions are exhausted.
	couldEvict := ctx.Err() == nil && e.Gate.MayAct() && e.unreachableReason() == ""
	if !couldEvict || freed >= disk.over(high) {
		return
	}

	// Neither does a backlog, whose segments are evicted as soon as they are uploaded.
	if freed+backlog >= disk.over(high) {
		return
	}

	for _, p := range table.Partitions() {
		table.BeginOverflow(p)
	}
}

// endOverflows keeps the compacted partitions local again that fit on the disk now.
func (e *Evictor) endOverflows() {
	if e.underPressure.Load() {
		return
	}
	for p := range e.partitions {
		e.Volume.Table.EndOverflow(p)
	}
}

// requestSpace reports whether the disk is above [Retention.DiskHigh], and then wakes the evictor,
// because the log cleaner can fill the rest before the next tick.
func (e *Evictor) requestSpace() (nearlyFull bool) {
	high := e.retention.Load().DiskHigh
	if !retention.EvictsByUsage(high) {
		return false
	}

	disk, err := e.disk()
	if err != nil || disk.over(high) <= 0 {
		return false
	}
	e.Gate.Evictions.Wake()
	return true
}
