// Package pagedrop removes the pages of backing files from the page cache. The kernel already caches
// a file's data in the mount, so a second copy would halve the memory that consumers can read from.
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

	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/base/sys"
)

const (
	// regionBytes is the unit in which files are tracked. The kernel drops only whole folios, so a
	// region is a multiple of the largest folio.
	regionBytes = 8 << 20
	// staleAfter is the age at which the kernel has normally written a page back by itself.
	staleAfter = time.Minute
	// checkInterval is the time between two attempts to drop pages that are being written back.
	checkInterval = 50 * time.Millisecond
	// maxChecks limits the attempts, whose backoff doubles. The pages of tmpfs can never be dropped.
	maxChecks = 10
)

// A Dropper keeps the cached bytes of a file system's files within one budget. It exceeds the budget
// while the disk is slower than the writers. All methods may be called in parallel.
type Dropper struct {
	root   int
	budget int64
	wake   chan struct{} // capacity 1; signals that the budget is exceeded

	mu      sync.Mutex          // never held during a system call
	regions map[regionID]region // guarded by mu
	total   int64               // guarded by mu; the sum of the regions' bytes
}

type regionID struct {
	file  handle.Handle
	start int64
}

// A region is a part of a file that has been read or written.
type region struct {
	regionID
	end     int64 // the highest position that was accessed; the kernel's read-ahead is beyond it
	bytes   int64 // an estimate of the cached bytes
	written bool
	since   time.Time

	checks int       // attempts to drop the pages
	due    time.Time // of the next attempt
}

// New returns a Dropper for the file system of the descriptor root, with a budget in bytes.
func New(root int, budget int64) *Dropper {
	return &Dropper{root: root, budget: budget, wake: make(chan struct{}, 1), regions: map[regionID]region{}}
}

// Wrote records a write of n bytes at off. It makes no system call.
func (d *Dropper) Wrote(file handle.Handle, off int64, n int) { d.add(file, off, off+int64(n), true) }

// Read records a read of n bytes at off. It makes no system call.
func (d *Dropper) Read(file handle.Handle, off int64, n int) { d.add(file, off, off+int64(n), false) }

func (d *Dropper) add(file handle.Handle, off, end int64, written bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for off < end {
		id := regionID{file, off - off%regionBytes}
		n := min(end-off, regionBytes-off%regionBytes)
		r, known := d.regions[id]
		if !known {
			r = region{regionID: id, since: time.Now()}
		}
		off += n
		r.end = max(r.end, off)
		r.written = r.written || written
		// Counting at least a page also bounds the number of regions.
		bytes := max(min(r.bytes+n, r.end-r.start), int64(os.Getpagesize()))
		d.total, r.bytes = d.total+bytes-r.bytes, bytes
		d.regions[id] = r
	}
	d.wakeIfOverBudget()
}

// wakeIfOverBudget must be called with d.mu held.
func (d *Dropper) wakeIfOverBudget() {
	if d.total > d.budget {
		select {
		case d.wake <- struct{}{}:
		default:
		}
	}
}

// Run writes pages back and drops them, until stop is closed.
func (d *Dropper) Run(stop <-chan struct{}) {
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
		case <-d.wake:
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

// takeVictims removes a quarter of the budget from the tracked regions, if the budget is exceeded.
// Stale regions come first, because they cost no write. The largest regions follow, so that a busy
// partition does not force small writes for all others.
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

	stale := time.Now().Add(-staleAfter)
	rank := func(r region) int64 {
		if r.since.Before(stale) {
			return regionBytes + 1
		}
		return r.bytes
	}
	slices.SortFunc(all, func(a, b region) int {
		return cmp.Or(cmp.Compare(rank(b), rank(a)), a.since.Compare(b.since))
	})

	d.mu.Lock()
	defer d.mu.Unlock()
	for taken := int64(0); taken <= d.budget/4 && len(victims) < len(all); {
		r := d.regions[all[len(victims)].regionID] // it may have grown
		delete(d.regions, r.regionID)
		d.total -= r.bytes
		taken += r.bytes
		victims = append(victims, r)
	}
	d.wakeIfOverBudget()
	return victims
}

// advance takes the next step for a region, and reports whether that was the last.
func (d *Dropper) advance(r *region) (done bool) {
	off, n := wholePages(r.start, r.end)
	if n == 0 {
		return true
	}
	fd, err := r.file.Open(d.root, unix.O_RDONLY|unix.O_NONBLOCK)
	if err != nil {
		return true // normally, the file was deleted
	}
	defer unix.Close(fd)
	if r.written && r.checks == 0 {
		_ = unix.SyncFileRange(fd, off, n, unix.SYNC_FILE_RANGE_WRITE)
	} else {
		Drop(fd, r.start, r.end)
		if !r.written || !sys.AnyCached(fd, off, n) {
			return true
		}
	}
	r.due = time.Now().Add(checkInterval << r.checks)
	r.checks++
	return r.checks > maxChecks
}

// Drop drops the clean pages of an open file that precede end, from the start of off's region on.
func Drop(fd int, off, end int64) {
	if off, n := wholePages(off, end); n > 0 {
		_ = unix.Fadvise(fd, off, n, unix.FADV_DONTNEED)
	}
}

// wholePages returns the range to drop. It excludes a partial last page, which the next append would
// otherwise have to read from the disk.
func wholePages(off, end int64) (start, n int64) {
	start = off - off%regionBytes
	return start, max(end-end%int64(os.Getpagesize())-start, 0)
}
