package chunkcache

import (
	"errors"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux/diskpace"
)

// persist writes a complete load to the disk. If that is not possible, the data stays in memory for
// a while.
func (c *Cache) persist(e *extent, l *load) {
	c.mu.Lock()
	c.sched.sendWindow.leave(&l.job)
	c.dispatch()
	bypasses := e.state != removed && c.policy.bypassRandomRead(&l.demand, e.obj.hash, span{e.start, e.end}, time.Now())
	c.mu.Unlock()

	var f *chunkFile
	if !bypasses {
		f = c.write(e, l)
	}

	c.mu.Lock()
	var drop []*extent
	switch {
	case e.state == removed && f != nil: // dropped during the fetch
		c.space.beginUnlink(&e.entry)
		drop = []*extent{e}
	case e.state == removed:
		c.space.unreserve(&e.entry)
	case f != nil:
		e.state = stored
		e.load = nil
		c.space.store(&e.entry)
		f = c.adoptFile(e, f)
	default:
		c.space.unreserve(&e.entry)
		l.refs++
		c.keepInMemory(e)
	}
	c.unref(l)
	c.dispatch()
	c.mu.Unlock()
	f.close()
	c.dispose(drop)
}

// write writes e's file. It returns nil if the write fails or is not allowed.
func (c *Cache) write(e *extent, l *load) *chunkFile {
	if !c.diskUsable() || !c.mayWrite(e, l) {
		c.opts.Metrics.Bypass()
		return nil
	}
	var f *chunkFile
	err := c.withSpace(fileSize(e.start, e.length()), func() (err error) {
		f, err = c.disk.write(e, l, func(fd int, off int64) error { return c.writeData(l, fd, off) })
		return err
	})
	c.mu.Lock()
	c.writing -= l.length()
	full := errors.Is(err, unix.ENOSPC)
	if full {
		c.space.diskFull(&e.entry)
		c.policy.diskBudget = c.space.budget
	}
	c.mu.Unlock()
	if err != nil {
		c.opts.Metrics.Bypass()
		if !full && c.ctx.Err() == nil {
			c.diskFailed("write chunk", err)
		}
		return nil
	}
	c.diskWorked()
	return f
}

// writeData writes the bytes of a load at off, at the pace that the broker leaves.
func (c *Cache) writeData(l *load, fd int, off int64) error {
	work := diskpace.Cache
	if l.class == warming {
		work = diskpace.Warm
	}
	ctx := c.opts.Pacer.For(c.ctx, work)

	if l.direct {
		return diskpace.Write(ctx, off, l.length(), func(at, n int64) error { return pwriteDirect(fd, l.buf[at-off:][:n], at) })
	}
	if c.opts.Pacer == nil {
		return pwrite(fd, l.buf, off)
	}

	// Copying a whole chunk into the page cache at once would take a core from the broker for 10 ms.
	for rest := l.buf; len(rest) > 0; {
		piece := rest[:min(len(rest), int(diskpace.MinRequest-off%diskpace.MinRequest))]
		if err := pwrite(fd, piece, off); err != nil {
			return err
		}

		// Close does not wait, and the kernel writes the rest.
		if err := diskpace.WriteBack(ctx, fd, off, int64(len(piece))); err != nil && c.ctx.Err() == nil {
			return err
		}
		off += int64(len(piece))
		rest = rest[len(piece):]
	}
	return nil
}

// fileOverhead is the disk space that a new file may take beyond its size: the rest of its last
// block, and a block for each of the two directories above it.
const fileOverhead = 3 * blockSize

// withSpace calls write, which creates a file of the given size, if the disk keeps its headroom with
// that file and all others that are being written. Otherwise it fails with ENOSPC.
func (c *Cache) withSpace(size int64, write func() error) error {
	size += fileOverhead
	defer c.toDisk.Add(-size)
	defer c.filesToDisk.Add(-1)
	inodes := 2*c.filesToDisk.Add(1) + 1 // with their directories
	if err := c.disk.checkSpace(c.toDisk.Add(size), inodes); err != nil {
		return err
	}
	return write()
}

// mayWrite reserves space for e if it has none, and reports whether e may be written. At
// startup, mayWrite waits until the directory has been scanned.
func (c *Cache) mayWrite(e *extent, l *load) bool {
	n := l.length()
	c.mu.Lock()
	ok := e.state != removed && c.diskKeepsUp(l)
	if ok {
		c.writing += n
	}
	c.mu.Unlock()
	if !ok {
		return false
	}
	select {
	case <-c.walkDone:
	case <-c.ctx.Done():
	}
	if e.size > 0 || c.reserve(e, true) {
		return true
	}
	c.mu.Lock()
	c.writing -= n
	c.mu.Unlock()
	return false
}

// diskKeepsUp reports whether l may wait for the disk. Waiting writes occupy memory, for which readers
// would in turn have to wait. The caller holds c.mu.
func (c *Cache) diskKeepsUp(l *load) bool {
	pacer := c.opts.Pacer
	switch {
	case c.writing == 0:
		return true
	case l.class != warming && pacer.Limits(diskpace.Cache, diskpace.Warm): // Warm limits itself
		isWanted := c.policy.keepScans && !pacer.Yields()
		return isWanted || c.writing+l.length() <= c.sched.memory.forBusyDisk()
	}
	// Bulk loads start only within their share of the memory.
	return l.class.isBulk() || c.writing+l.length() <= c.sched.memory.forBulk()
}

// keepInMemory keeps a complete load in memory, and drops older such loads beyond their
// share of the memory. The caller holds c.mu.
func (c *Cache) keepInMemory(e *extent) {
	e.state = inMemory
	e.accessed = time.Now().UnixNano()
	c.sched.memory.unwritten += e.length()
	c.inMemory.pushFirst(&e.entry)
	for c.sched.memory.unwritten > c.sched.memory.forUnwritten() && c.inMemory.last != &e.entry {
		c.release(c.inMemory.last.owner.(*extent))
	}
}

// unwrittenTimeout is how long an extent that is only in memory stays there without a read.
const unwrittenTimeout = 30 * time.Second

// expireUnwritten drops the extents that are only in memory, and that no reader has used for
// unwrittenTimeout. The caller holds c.mu.
func (c *Cache) expireUnwritten(now time.Time) {
	for at := c.inMemory.last; at != nil; {
		e := at.owner.(*extent)
		at = at.newer
		if now.Sub(time.Unix(0, e.accessed)) >= unwrittenTimeout {
			c.release(e)
		}
	}
}

// release drops an extent that is only in memory. The caller holds c.mu.
func (c *Cache) release(e *extent) {
	c.sched.memory.unwritten -= e.length()
	l := e.load
	c.remove(e)
	c.unref(l)
}
