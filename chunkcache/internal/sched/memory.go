package chunkcache

// memoryBudget bounds the memory of all jobs. A job is charged from the start of its GET until its
// buffer is freed, so the budget covers downloads, lingering data and writes alike.
type memoryBudget struct {
	limit     int64 // Options.Buffers, or less while memory is short
	used      int64
	sends     int64 // the part of used in jobs of class sending
	unwritten int64 // the part of used that the caller keeps because the disk could not take it
}

// forClass returns up to which total a job of class k may start. Each step leaves an eighth to the
// more urgent classes.
func (b *memoryBudget) forClass(k class) int64 {
	switch {
	case k.isBulk():
		return b.forBulk()
	case k > waiting:
		return b.limit * 7 / 8
	}
	return b.limit
}

// forBulk returns the bytes that read-ahead may use. Data that waits for its reader or for a slow disk
// has the same limit.
func (b *memoryBudget) forBulk() int64 { return b.limit * 3 / 4 }

// forSends returns the bytes for the data of predicted sends. No send follows the lookup of a time, so
// that data must leave memory to the scans.
func (b *memoryBudget) forSends() int64 { return b.forBulk() / 3 }

// forYielding returns the bytes that readers with a low priority may be downloading, so that the
// broker's read-ahead finds memory too.
func (b *memoryBudget) forYielding() int64 { return b.limit / 4 }

// forBusyDisk returns the bytes that may wait for a saturated disk.
func (b *memoryBudget) forBusyDisk() int64 { return b.limit / 8 }

// forUnwritten returns the bytes that are kept of the extents that the disk could not take.
func (b *memoryBudget) forUnwritten() int64 { return b.limit / 16 }

// fitsInMemory reports whether j may start. A lookup of the usual size always may. So that a range
// larger than the budget can be read at all, one job for a reader may always run, and a background job
// may start if it is the only job.
func (s *scheduler) fitsInMemory(j *job) bool {
	switch {
	case s.memory.used+j.size <= s.memory.forClass(j.class):
		return true
	case j.class == lookup && j.size <= requestMemory:
		return true
	case j.class.isBackground():
		return s.memory.used == s.memory.unwritten
	}
	return s.busyReaders() == 0
}

// takeMemory charges the buffer of j, whether it fits or not.
func (s *scheduler) takeMemory(j *job) {
	j.hasMemory = true
	s.memory.charge(j.class, j.size)
}

// freeMemory returns the memory of j, if it has any.
func (s *scheduler) freeMemory(j *job) {
	if j.hasMemory {
		j.hasMemory = false
		s.memory.charge(j.class, -j.size)
	}
}

func (b *memoryBudget) charge(k class, bytes int64) {
	b.used += bytes
	if k == sending {
		b.sends += bytes
	}
}
