package reserve

import (
	"context"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

// During startup a broker creates files and writes a little before it trusts its log: snapshots,
// indexes and epoch checkpoints. Kafka 4 treats any error at that point as corruption, and
// truncates the log at the segment that it is recovering. A starting broker's writes therefore
// never fail for lack of space. If the space is insufficient from the beginning, the broker gets an
// error when it opens its first segment, which stops it before it has changed anything.
const (
	// startupPerPartition is the number of bytes that a startup may need per partition on a
	// copy-on-write file system: a snapshot, an epoch checkpoint and its replacement, and the pages
	// of two indexes.
	startupPerPartition = 48 << 10
	// The part of the large file for startups is at most 1/startupShare of the disk.
	startupShare = 64
	// startupGrowth is the increment in which that part grows as partitions are added.
	startupGrowth = 4 << 20
)

// WithSpace runs an operation that needs a little space, such as creating a file or writing a few
// bytes. For a starting broker, do is retried with space from the reserve, and then until space is
// freed or ctx ends; do must hold no lock between attempts. For any other caller, do runs once.
// starting is called only after do has failed for lack of space.
func (r *Reserve) WithSpace(ctx context.Context, starting func() bool, do func() error) error {
	w := r.newWaiter("the disk is full; broker startup is waiting for free space, because the broker would treat a write error as log corruption")
	for starts := false; ; {
		seen := r.releases.Load()
		err := do()
		if !linux.NoSpace(err) {
			return err
		}
		starts = starts || starting()
		if !starts {
			return err
		}
		if !isSegmentSpaceError(err) && r.release(seen, r.partForWriteback()) {
			continue
		}
		if err := w.wait(ctx, err); err != nil {
			return err
		}
	}
}

// SpaceForStartup returns how many bytes a broker startup may need, and how many are available to it.
// It sees space that was freed just before the call, because an operator frees space and then
// starts the broker at once.
func (r *Reserve) SpaceForStartup() (need, has int64) {
	need, has = r.startupBytes(), r.spare(true)
	if has < need {
		_ = unix.Syncfs(r.disk) // btrfs reports freed space only after a commit
		r.Resize()              // only an allocation shows that a quota has space again
		has = r.spare(true)
	}
	return need, has
}

// HasSpaceForSmallWrite reports whether a running broker may create a file, or write to a file without
// records, although the volume is full. A broker exits if it cannot write its cluster's metadata,
// which arrives continuously in small amounts. Such writes are allowed while there is space beyond
// the needs of write-back, so that all data that the kernel accepts can be stored, and then until
// the reserve has only enough for a startup. The reserve is not used if a quota is exhausted,
// because btrfs would release all of it at once.
func (r *Reserve) HasSpaceForSmallWrite() bool {
	return r.spare(false) >= largestWrite ||
		(r.WhyFull() != unix.EDQUOT && r.spare(true) >= r.startupBytes()+largestWrite)
}

func (r *Reserve) startupBytes() int64 {
	return 2*r.steps.each.bytes + int64(r.partitions())*startupPerPartition
}

// partForStartups returns the size of the large file's part for startups, with headroom for more
// partitions and for the small files of a running broker.
func (r *Reserve) partForStartups() int64 {
	growths := 2*r.startupBytes()/startupGrowth + 1
	return min(growths*startupGrowth, r.space().Size/startupShare)
}

func (r *Reserve) partForWriteback() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.writeback
}

// spare returns the number of bytes available beyond the needs of write-back, with or without the
// reserve's part for startups.
func (r *Reserve) spare(starts bool) int64 {
	free := r.space().Available
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.quotaProbe() > 0 { // a quota is exhausted
		free = 0
	}
	has := r.large.size
	if !starts {
		has = min(has, r.writeback)
	}
	return free + has - r.writeback
}
