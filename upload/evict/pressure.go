package evict

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/retention"
)

// evictForSpace evicts the oldest segments of all partitions while the disk is too full. Partitions whose
// next segment is not uploaded yet become urgent.
func (e *Evictor) evictForSpace(ctx context.Context, pass *pass) {
	r := e.retention.Load()
	high := retention.PressurePercent(r.DiskHigh)
	enabled := retention.EvictsByUsage(r.DiskHigh) // otherwise the usage only ends a suspension
	if !enabled && r.Risk == nil {
		e.underPressure.Store(false)
		return
	}
	if !e.Gate.MayAct() {
		return
	}
	disk, err := e.disk()
	if err != nil {
		if !e.diskFails {
			e.Log.Warn("cannot determine the disk usage", "err", err)
		}
		e.diskFails = true
		return
	}
	e.diskFails = false
	low := min(r.DiskLow, high)
	switch {
	case disk.over(high) > 0:
		if enabled && !e.underPressure.Load() {
			e.Log.Info("disk usage is above disk_high_percent; evicting the oldest segments", "bytes", disk.over(low))
		}
		e.underPressure.Store(true)
	case disk.over(low) <= 0:
		e.underPressure.Store(false)
	}
	if enabled && e.underPressure.Load() {
		e.relieve(ctx, disk, high, low, pass)
	}
}

// evictMoving evicts the evictable segments of partitions that are moving here from another log
// directory, regardless of retention. It does so once they occupy half as much space as is free,
// because the broker copies a whole partition even to a smaller disk.
func (e *Evictor) evictMoving(ctx context.Context, pass *pass) {
	bytes := e.Volume.Table.MovingBytes()
	if bytes == 0 || !e.Gate.MayAct() {
		return
	}
	disk, err := e.disk()
	if err != nil || 2*bytes >= disk.Total-disk.Used {
		e.free(ctx, bytes, pass, (*volume.Partition).Moving)
	}
}

// candidate is a segment that can be evicted after the older segments of its partition.
type candidate struct {
	p   *volume.Partition
	s   volume.Segment
	age time.Time
}

// free evicts segments of the selected partitions, oldest first, until the given number of bytes is
// freed. It returns how many it has freed.
func (e *Evictor) free(ctx context.Context, bytes int64, pass *pass, selected func(*volume.Partition) bool) (freed int64) {
	stuck := map[*volume.Partition]bool{}
	for _, c := range e.candidates(selected) {
		if freed >= bytes || ctx.Err() != nil || !e.Gate.MayAct() {
			break
		}
		state := e.partitions[c.p]
		if stuck[c.p] || state.notBefore.After(time.Now()) {
			continue
		}
		use, err := c.s.File.Usage()
		if err != nil || !e.tryEvict(ctx, state, c.p, c.s, pass, evictRehydrated) {
			stuck[c.p] = true
			continue
		}
		freed += use.Allocated
	}
	return freed
}

// candidates lists the uploaded segments by age, and by offset within a partition. It marks a
// partition as urgent if its next segment is not uploaded.
func (e *Evictor) candidates(selected func(*volume.Partition) bool) []candidate {
	var out []candidate
	now := time.Now()
	for p := range e.partitions {
		if !selected(p) {
			continue
		}
		var after time.Time
		for _, s := range p.NotRemote() {
			if s.Active || s.State == volume.Quarantined {
				break
			}
			if s.Empty {
				continue
			}
			if s.State == volume.Local {
				e.uploads.MakeUrgent(p)
				break
			}
			if s.State != volume.Uploaded {
				continue
			}
			age := lastRecord(s, now)
			if age.Before(after) {
				age = after
			}
			after = age
			out = append(out, candidate{p, s, age})
		}
	}
	slices.SortStableFunc(out, func(a, b candidate) int {
		return cmp.Or(a.age.Compare(b.age), cmp.Compare(a.s.Start, b.s.Start))
	})
	return out
}

// Disk is the usage of a disk in bytes, as df computes it. Total excludes the space that is
// reserved for root.
type Disk struct{ Used, Total int64 }

// over returns by how many bytes the usage exceeds percent of the disk.
func (d Disk) over(percent int) int64 { return d.Used - d.Total/100*int64(percent) }

func diskOf(fd int) (Disk, error) {
	disk, err := linux.SpaceOf(fd)
	if err != nil {
		return Disk{}, fmt.Errorf("statfs the backing directory: %w", err)
	}
	used := disk.Size - disk.Free
	return Disk{Used: used, Total: used + disk.Available}, nil
}

// ReportUsage tells the disk's pacer how full the disk is. Run cannot do that, because it may be
// waiting for the pacer itself.
func (e *Evictor) ReportUsage() {
	disk, err := e.disk()
	high := retention.PressurePercent(e.retention.Load().DiskHigh)
	e.Volume.Pacer.SetUsage(disk.Used, disk.Total, err == nil && disk.over(high) > 0)
}
