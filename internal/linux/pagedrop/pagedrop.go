// Package pagedrop removes the pages of backing files from the page cache. The kernel already caches
// a file's data in the mount, so a second copy would halve the memory that consumers can read from.
//
// Files are tracked in regions. A region is dropped soon after it has been read or written to its end,
// and otherwise when the kernel has written it back by itself. A slow partition therefore causes no
// smaller writes than in a plain directory. Written regions can be kept longer, for the backup.
// Before written pages are dropped, a consumer can read them.
//
// The package never waits for write-back. A system call that waits also marks a write-back error as
// reported, and an fsync on a descriptor that is opened later would then succeed. All other errors
// are ignored, because their only effect is that pages stay cached.
package pagedrop

import (
	"cmp"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

const (
	// regionBytes is the unit in which files are tracked and written back.
	regionBytes = 2 << 20
	// folioPages is the size of the largest folio. The kernel drops only whole folios.
	folioPages = 512
	// expireInterval is the time between two searches for regions that are due.
	expireInterval = time.Second
	// maxFinished is the number of finished regions at which that search begins early.
	maxFinished = 32
	// staleAfter is the age at which the kernel has normally written a page back by itself.
	staleAfter = time.Minute
	// checkInterval is the time between two attempts to drop pages that are being written back.
	checkInterval = 50 * time.Millisecond
	// maxChecks limits the attempts, whose backoff doubles. The pages of tmpfs can never be dropped.
	maxChecks = 10
)

// Options configure a Dropper.
type Options struct {
	Root int // a descriptor in the file system
	// Budget returns how many bytes may stay cached. It is called about once a second.
	Budget func() int64
	// KeepWrites is how long written bytes stay cached, if the budget allows that.
	KeepWrites time.Duration
	// WroteBack is told how long after its last write a region has entered the disk's queue, or
	// 0 if no further region waits.
	WroteBack func(lag time.Duration)
	// Consume, if not nil, may read a file's written pages. It is called soon after a write, and before
	// pages are dropped. The pages from the position that it returns stay cached for up to a minute more.
	Consume func(file linux.Handle) (needed int64)
}

// A Dropper keeps the cached bytes of a file system's files within one budget. It exceeds the budget
// while the disk is slower than the writers. All methods may be called in parallel.
type Dropper struct {
	opt    Options
	wake   chan struct{} // capacity 1; signals that regions should be dropped now
	filled chan region   // for writeBack

	mu       sync.Mutex // guards the fields below; never held during a system call
	regions  map[regionID]region
	total    int64 // the sum of the regions' bytes
	budget   int64
	finished int // regions that were accessed up to their end since the last search
	// unconsumed has the files that were written since their last search, and when they are due.
	unconsumed map[linux.Handle]time.Time
}

type regionID struct {
	file  linux.Handle
	start int64
}

// A region is a part of a file that has been read or written.
type region struct {
	regionID
	end      int64 // the highest position that was accessed; the kernel's read-ahead is beyond it
	bytes    int64 // an estimate of the cached bytes
	written  bool
	accessed time.Time

	checks int       // attempts to drop the pages
	due    time.Time // of the next attempt
}

// New returns a Dropper, which does nothing until it runs.
func New(opt Options) *Dropper {
	return &Dropper{
		opt: opt, wake: make(chan struct{}, 1), filled: make(chan region, maxFilled),
		regions: map[regionID]region{}, budget: opt.Budget(), unconsumed: map[linux.Handle]time.Time{},
	}
}

// Wrote records a write of n bytes at off. It makes no system call.
func (d *Dropper) Wrote(file linux.Handle, off int64, n int) { d.add(file, off, off+int64(n), true) }

// Read records a read of n bytes at off. It makes no system call.
func (d *Dropper) Read(file linux.Handle, off int64, n int) { d.add(file, off, off+int64(n), false) }

func (d *Dropper) add(file linux.Handle, off, end int64, written bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for off < end {
		id := regionID{file, off - off%regionBytes}
		n := min(end-off, regionBytes-off%regionBytes)
		r, known := d.regions[id]
		if !known {
			r = region{regionID: id}
		}
		off += n
		r.accessed = time.Now()
		r.end = max(r.end, off)
		r.written = r.written || written
		// Counting at least a page also bounds the number of regions.
		bytes := max(min(r.bytes+n, r.end-r.start), int64(os.Getpagesize()))
		d.total, r.bytes = d.total+bytes-r.bytes, bytes
		d.regions[id] = r

		if written {
			d.noteUnconsumed(r)
		}
		if off%regionBytes == 0 {
			d.noteFinished(r, written)
		}
	}
	d.wakeIfDue()
}

// noteFinished records an access to the end of a region. The caller holds d.mu.
func (d *Dropper) noteFinished(r region, written bool) {
	d.finished++
	if written {
		select {
		case d.filled <- r:
		default:
		}
	}
}

// wakeIfDue must be called with d.mu held.
func (d *Dropper) wakeIfDue() {
	if d.total > d.budget || d.finished >= maxFinished {
		select {
		case d.wake <- struct{}{}:
		default:
		}
	}
}

// Run writes pages back and drops them, until stop is closed.
func (d *Dropper) Run(stop <-chan struct{}) {
	var writing sync.WaitGroup
	writing.Go(func() { d.writeBack(stop) })
	defer writing.Wait()

	expire := time.NewTicker(expireInterval)
	defer expire.Stop()

	var pending []region
	for {
		var check <-chan time.Time
		if len(pending) > 0 {
			check = time.After(checkInterval)
		}
		select {
		case <-stop:
			return
		case <-check:
		case <-expire.C:
			d.refreshBudget()
			d.consume(stop)
			pending = append(pending, d.takeExpired()...)
		case <-d.wake:
			d.consume(stop)
			pending = append(pending, d.takeExpired()...)
			pending = append(pending, d.takeVictims()...)
		}

		kept := pending[:0]
		for _, r := range pending {
			select {
			case <-stop: // a busy disk can delay each step, and a takeover waits for Run
				return
			default:
			}
			if time.Now().Before(r.due) || !d.advance(&r) {
				kept = append(kept, r)
			}
		}
		pending = kept
	}
}

func (d *Dropper) refreshBudget() {
	budget := d.opt.Budget()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.budget = budget
	d.wakeIfDue()
}

// takeExpired removes the regions that need not stay cached any longer.
func (d *Dropper) takeExpired() (expired []region) {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.finished = 0
	now := time.Now()
	for id, r := range d.regions {
		if now.Sub(r.accessed) >= d.lifetime(r) {
			delete(d.regions, id)
			d.total -= r.bytes
			expired = append(expired, r)
		}
	}
	return expired
}

// lifetime returns how long a region stays cached after its last access.
func (d *Dropper) lifetime(r region) time.Duration {
	isFinished := r.end == r.start+regionBytes
	switch {
	case !r.written:
		return checkInterval // concurrent reads may still need it
	case isFinished:
		return max(d.opt.KeepWrites, checkInterval)
	}
	return max(d.opt.KeepWrites, staleAfter)
}

// takeVictims removes an eighth of the budget from the tracked regions, if the budget is exceeded.
// The largest regions come first, so that a busy partition does not force small writes for all others.
func (d *Dropper) takeVictims() (victims []region) {
	d.mu.Lock()
	if d.total <= d.budget {
		d.mu.Unlock()
		return nil
	}
	all := make([]region, 0, len(d.regions))
	for _, r := range d.regions {
		all = append(all, r)
	}
	d.mu.Unlock()

	slices.SortFunc(all, func(a, b region) int {
		return cmp.Or(cmp.Compare(b.bytes, a.bytes), a.accessed.Compare(b.accessed))
	})

	d.mu.Lock()
	defer d.mu.Unlock()
	for taken := int64(0); taken <= d.budget/8 && len(victims) < len(all); {
		r := d.regions[all[len(victims)].regionID] // it may have grown
		delete(d.regions, r.regionID)
		d.total -= r.bytes
		taken += r.bytes
		victims = append(victims, r)
	}
	d.wakeIfDue()
	return victims
}

// advance takes the next step for a region, and reports whether that was the last.
func (d *Dropper) advance(r *region) (done bool) {
	off, n := wholePages(r.start, r.end)
	if n == 0 {
		return true
	}
	fd, err := d.open(*r)
	if err != nil {
		return true
	}
	defer unix.Close(fd)
	if r.written && r.checks == 0 {
		_ = unix.SyncFileRange(fd, off, n, unix.SYNC_FILE_RANGE_WRITE)
	} else if d.mayDrop(*r, off+n) {
		Drop(fd, r.start, r.end)
		if !r.written || !linux.AnyCached(fd, off, n) {
			return true
		}
	}
	r.due = time.Now().Add(checkInterval << r.checks)
	r.checks++
	return r.checks > maxChecks
}

// open opens the file of a region. After an error, the file has normally been deleted.
func (d *Dropper) open(r region) (int, error) {
	return r.file.Open(d.opt.Root, unix.O_RDONLY|unix.O_NONBLOCK)
}

// Drop drops the clean pages of an open file that precede end, from the start of off's folio on.
func Drop(fd int, off, end int64) {
	if off, n := wholePages(off, end); n > 0 {
		_ = unix.Fadvise(fd, off, n, unix.FADV_DONTNEED)
	}
}

// wholePages returns the range to drop. It excludes a partial last page, which the next append would
// otherwise have to read from the disk.
func wholePages(off, end int64) (start, n int64) {
	page := int64(os.Getpagesize())
	start = off - off%(folioPages*page)
	return start, max(end-end%page-start, 0)
}
