package reserve

import "golang.org/x/sys/unix"

// A mount may raise its limit on dirty pages beyond the value that it has passed to Begin. The part
// for write-back then grows in multiples of its initial size, up to 1/growthShare of the disk.
//
// The part stays in the one large file, so that a version that knows no growth can use all of it
// after a takeover. That version soon truncates the file, which leaves the blocks to its write-back.
const growthShare = 25

// partFor returns the size of the part for write-back that a limit on dirty bytes needs. The kernel
// checks its limit only every few MiB per thread.
func partFor(dirty int64) int64 { return dirty + dirty/4 }

// coveredBy is the inverse of partFor, rounded down.
func coveredBy(part int64) int64 { return part * 4 / 5 }

// Affordable returns the most dirty bytes for which the disk can spare a reserve now. The result
// falls with the free space, so that the reserve can shrink before the volume is full. It is 0 on
// btrfs, where statfs(2) does not show how much of a subvolume's limit is left.
func (r *Reserve) Affordable() int64 {
	var st unix.Statfs_t
	if unix.Fstatfs(r.disk, &st) != nil || st.Type == unix.BTRFS_SUPER_MAGIC {
		return 0
	}
	disk := r.space()

	r.mu.Lock()
	defer r.mu.Unlock()
	if r.initialDirty == 0 || r.Full() {
		return 0
	}
	part := min(disk.Size/growthShare, (disk.Available+r.writeback)/(largeFactor+1))
	return part / partFor(r.initialDirty) * r.initialDirty
}

// Cover adjusts the part for write-back to a number of dirty bytes, and returns how many it covers
// then. That is fewer if the space cannot be allocated, but never fewer than were passed to
// [Reserve.Begin]. The caller must know that the kernel has no more than dirty bytes to write back.
func (r *Reserve) Cover(dirty int64) (covered int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.initialDirty == 0 || r.large.fd < 0 {
		return r.initialDirty
	}

	multiple := max((dirty+r.initialDirty-1)/r.initialDirty, 1)
	part := partFor(multiple * r.initialDirty)
	size := r.size - r.writeback + part
	// A truncation delays write-back, so a limit that fluctuates must not cause one each time.
	isOversized := part <= r.writeback/2 || (multiple == 1 && part < r.writeback)

	switch {
	case partFor(dirty) > r.writeback && !r.Full():
		if err := r.large.grow(size, 0); err != nil {
			r.log.Warn("cannot enlarge the write-back reserve; the limit on dirty pages does not rise", "err", err)
			break
		}
		r.writeback, r.size = part, size
	case isOversized:
		r.writeback, r.size = part, size
		if r.large.size > size {
			r.shrink(size)
		}
	}
	return max(coveredBy(r.writeback), r.initialDirty)
}

// Inherit keeps the part for write-back as large as the previous daemon has left it, because the
// kernel may still have that many dirty pages. It returns how many dirty bytes the part covers.
func (r *Reserve) Inherit() (covered int64) {
	starts := r.partForStartups()

	r.mu.Lock()
	defer r.mu.Unlock()
	if r.initialDirty > 0 {
		r.writeback = max(r.writeback, r.large.size-starts)
	}
	return max(coveredBy(r.writeback), r.initialDirty)
}
