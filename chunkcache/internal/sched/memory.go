package sched

import "github.com/tierfs/tierfs/chunkcache/internal/fetch"

// MemoryBudget bounds the memory of all jobs. A job is charged from the start of its GET until its
// buffer is freed, so the budget covers downloads, lingering data and writes alike.
type MemoryBudget struct {
	Limit     int64 // Options.Buffers, or less while memory is short
	used      int64
	sends     int64 // the part of used in jobs of class sending
	Unwritten int64 // the part of used that the caller keeps because the disk could not take it
}

// ForClass returns up to which total a job of class k may start. Each step leaves an eighth to the
// more urgent classes.
func (b *MemoryBudget) ForClass(k fetch.Class) int64 {
	switch {
	case k.IsBulk():
		return b.ForBulk()
	case k > fetch.Waiting:
		return b.Limit * 7 / 8
	}
	return b.Limit
}

// ForBulk returns the bytes that read-ahead may use. Data that waits for its reader or for a slow disk
// has the same limit.
func (b *MemoryBudget) ForBulk() int64 { return b.Limit * 3 / 4 }

// forSends returns the bytes for the data of predicted sends. No send follows the lookup of a time, so
// that data must leave memory to the scans.
func (b *MemoryBudget) forSends() int64 { return b.ForBulk() / 3 }

// forYielding returns the bytes that readers with a low priority may be downloading, so that the
// broker's read-ahead finds memory too.
func (b *MemoryBudget) forYielding() int64 { return b.Limit / 4 }

// ForBusyDisk returns the bytes that may wait for a saturated disk.
func (b *MemoryBudget) ForBusyDisk() int64 { return b.Limit / 8 }

// ForUnwritten returns the bytes that are kept of the extents that the disk could not take.
func (b *MemoryBudget) ForUnwritten() int64 { return b.Limit / 16 }

// fitsInMemory reports whether j may start. A lookup of the usual size always may. So that a range
// larger than the budget can be read at all, one job for a reader may always run, and a background job
// may start if it is the only job.
func (s *Scheduler) fitsInMemory(j *Job) bool {
	switch {
	case s.Memory.used+j.Size <= s.Memory.ForClass(j.Class):
		return true
	case j.Class == fetch.Lookup && j.Size <= requestMemory:
		return true
	case j.Class.IsBackground():
		return s.Memory.used == s.Memory.Unwritten
	}
	return s.busyReaders() == 0
}

// TakeMemory charges the buffer of j, whether it fits or not.
func (s *Scheduler) TakeMemory(j *Job) {
	j.hasMemory = true
	s.Memory.charge(j.Class, j.Size)
}

// FreeMemory returns the memory of j, if it has any.
func (s *Scheduler) FreeMemory(j *Job) {
	if j.hasMemory {
		j.hasMemory = false
		s.Memory.charge(j.Class, -j.Size)
	}
}

func (b *MemoryBudget) charge(k fetch.Class, bytes int64) {
	b.used += bytes
	if k == fetch.Sending {
		b.sends += bytes
	}
}
