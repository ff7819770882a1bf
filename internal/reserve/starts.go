package reserve

import (
	"context"

	"golang.org/x/sys/unix"
)

// A broker that starts makes files and writes a little before it believes in its log: snapshots, indexes, epochs. Kafka 4 takes any
// error there for corruption, and cuts the log at the segment that it looks at. So what a starting broker makes never fails for room.
// And a start for which there is too little from the beginning is told so when it opens its first segment, where an error stops a
// broker before it has changed anything.
const (
	// startPerPartition is how many bytes a start may need for each partition: a snapshot, an epoch checkpoint and its successor, and the
	// pages of two indexes, on a file system that writes no block in place.
	startPerPartition = 48 << 10
	// startShare: the part of the large file for starts is no larger than this share of the disk.
	startShare = 64
	// startGrowth is by how many bytes that part grows, when partitions are added.
	startGrowth = 4 << 20
)

// WithRoom runs what takes a little room of the disk: a new file, a few bytes. If the caller is a broker that starts, do is run again
// with room from the reserve, and then until there is room or ctx ends; do holds no lock in between. For everybody else it runs once.
// starting is asked only after do has found no room.
func (r *Reserve) WithRoom(ctx context.Context, starting func() bool, do func() error) error {
	w := waiter{r: r, what: "the disk is full; broker startup is waiting for free space, because the broker would treat a write error as log corruption"}
	for starts := false; ; {
		seen := r.given.Load()
		err := do()
		if starts = starts || NoSpace(err) && starting(); !starts || !NoSpace(err) {
			return err
		}
		if !isLarge(err) && r.give(seen, r.partForWriteback()) {
			continue
		}
		if err := w.wait(ctx, err); err != nil {
			return err
		}
	}
}

// RoomForStart returns how many bytes a start of the broker may need, and how many it can have.
func (r *Reserve) RoomForStart() (need, has int64) {
	need, has = r.startNeeds(), r.beside(true)
	if has < need { // btrfs tells of room that was made when it has written that down
		_ = unix.Syncfs(r.disk)
		has = r.beside(true)
	}
	return need, has
}

// RoomForSmall reports whether a broker that runs may make a file, or write into one that takes no records, although the volume is
// full: it ends when it cannot write its cluster's metadata, of which a little comes all the time. It may as long as there is some
// room beside what writeback needs, so that whatever the kernel accepts has its place, and then until the reserve has only what a start
// needs. Where a quota is used up it may not: btrfs would give all of the reserve back at once.
func (r *Reserve) RoomForSmall() bool {
	return r.beside(false) >= largestWrite ||
		r.WhyFull() != unix.EDQUOT && r.beside(true) >= r.startNeeds()+largestWrite
}

func (r *Reserve) startNeeds() int64 {
	return 2*r.steps.each.bytes + int64(r.partitions())*startPerPartition
}

// partForStarts is how many bytes of the large file are for starts: enough for more partitions, and for the small files of a broker
// that runs.
func (r *Reserve) partForStarts() int64 {
	growths := 2*r.startNeeds()/startGrowth + 1
	return min(growths*startGrowth, r.space().Size/startShare)
}

func (r *Reserve) partForWriteback() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.writeback
}

// beside is how many bytes can be had without what writeback may need, with the part of the reserve for starts or without it.
func (r *Reserve) beside(starts bool) int64 {
	free := r.space().Available
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.quotaProbe() > 0 { // a quota is used up
		free = 0
	}
	has := r.large.size
	if !starts {
		has = min(has, r.writeback)
	}
	return free + has - r.writeback
}
