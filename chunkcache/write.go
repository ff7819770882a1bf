package chunkcache

import (
	"errors"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache/internal/chunkfile"
	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
)

// persist writes a complete load to the disk. If that is not possible, the data stays in memory for
// a while.
func (c *Cache) persist(e *extent, l *load) {
	c.mu.Lock()
	c.sched.SendWindow.Leave(&l.Job)
	c.dispatch()
	bypasses := e.state != removed && c.policy.BypassRandomRead(&l.Demand, e.obj.hash, e.span(), time.Now())
	c.mu.Unlock()

	var f *chunkfile.File
	if !bypasses {
		f = c.write(e, l)
	}

	c.mu.Lock()
	var drop []*extent
	switch {
	case e.state == removed && f != nil: // dropped during the fetch
		c.space.BeginUnlink(&e.Entry)
		drop = []*extent{e}
	case e.state == removed:
		c.space.Unreserve(&e.Entry)
	case f != nil:
		e.state = stored
		e.load = nil
		c.space.Store(&e.Entry)
		f = c.open.adopt(e, f)
	default:
		c.space.Unreserve(&e.Entry)
		l.refs++
		c.keepInMemory(e)
	}
	c.unref(l)
	c.dispatch()
	c.mu.Unlock()
	f.Close()
	c.dispose(drop)
}

// write writes e's file. It returns nil if the write fails or is not allowed.
func (c *Cache) write(e *extent, l *load) *chunkfile.File {
	if !c.health.isUsable() || !c.mayWrite(e, l) {
		c.opts.Metrics.Bypass()
		return nil
	}
	var f *chunkfile.File
	err := c.disk.WithSpace(chunkfile.Size(e.Start, e.Length()), func() (err error) {
		l.sumBlocks()
		f, err = c.disk.Write(e.fileID(), l.sums, func(fd int, off int64) error { return c.writeData(l, fd, off) })
		return err
	})
	c.mu.Lock()
	c.writing -= l.length()
	full := errors.Is(err, unix.ENOSPC)
	if full {
		c.space.DiskFull(&e.Entry)
		c.policy.DiskBudget = c.space.Budget
	}
	c.mu.Unlock()
	if err != nil {
		c.opts.Metrics.Bypass()
		if !full && c.ctx.Err() == nil {
			c.health.failed("write chunk", err)
		}
		return nil
	}
	c.health.worked()
	return f
}

// writeData writes the bytes of a load at off, at the pace that the broker leaves.
func (c *Cache) writeData(l *load, fd int, off int64) error {
	work := diskpacer.Cache
	if l.Class == fetch.Warming {
		work = diskpacer.Warm
	}
	ctx := c.opts.Pacer.For(c.ctx, work)

	if l.direct {
		return diskpacer.Write(ctx, off, l.length(), func(at, n int64) error { return chunkfile.PwriteDirect(fd, l.buf[at-off:][:n], at) })
	}
	if c.opts.Pacer == nil {
		return chunkfile.Pwrite(fd, l.buf, off)
	}

	// Copying a whole chunk into the page cache at once would take a core from the broker for 10 ms.
	for rest := l.buf; len(rest) > 0; {
		piece := rest[:min(len(rest), int(diskpacer.MinRequest-off%diskpacer.MinRequest))]
		if err := chunkfile.Pwrite(fd, piece, off); err != nil {
			return err
		}

		// Close does not wait, and the kernel writes the rest.
		if err := diskpacer.WriteBack(ctx, fd, off, int64(len(piece))); err != nil && c.ctx.Err() == nil {
			return err
		}
		off += int64(len(piece))
		rest = rest[len(piece):]
	}
	return nil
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
	if e.Size > 0 || c.reserve(e, true) {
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
	case l.Class != fetch.Warming && pacer.Limits(diskpacer.Cache, diskpacer.Warm): // Warm limits itself
		isWanted := c.policy.KeepScans && !pacer.Yields()
		return isWanted || c.writing+l.length() <= c.sched.Memory.ForBusyDisk()
	}
	// Bulk loads start only within their share of the memory.
	return l.Class.IsBulk() || c.writing+l.length() <= c.sched.Memory.ForBulk()
}

// keepInMemory keeps a complete load in memory, and drops older such loads beyond their
// share of the memory. The caller holds c.mu.
func (c *Cache) keepInMemory(e *extent) {
	e.state = inMemory
	e.Accessed = time.Now().UnixNano()
	c.sched.Memory.Unwritten += e.Length()
	c.inMemory.PushFirst(&e.Entry)
	for c.sched.Memory.Unwritten > c.sched.Memory.ForUnwritten() && c.inMemory.Last != &e.Entry {
		c.release(c.inMemory.Last.Owner.(*extent))
	}
}

// unwrittenTimeout is how long an extent that is only in memory stays there without a read.
const unwrittenTimeout = 30 * time.Second

// expireUnwritten drops the extents that are only in memory, and that no reader has used for
// unwrittenTimeout. The caller holds c.mu.
func (c *Cache) expireUnwritten(now time.Time) {
	for at := c.inMemory.Last; at != nil; {
		e := at.Owner.(*extent)
		at = at.Newer
		if now.Sub(time.Unix(0, e.Accessed)) >= unwrittenTimeout {
			c.release(e)
		}
	}
}

// release drops an extent that is only in memory. The caller holds c.mu.
func (c *Cache) release(e *extent) {
	c.sched.Memory.Unwritten -= e.Length()
	l := e.load
	c.remove(e)
	c.unref(l)
}
