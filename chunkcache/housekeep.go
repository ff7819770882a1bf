package chunkcache

import (
	"errors"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache/internal/chunkfile"
	"github.com/tierfs/tierfs/chunkcache/internal/space"
)

// SaveAccess writes the access table. The caller holds c.mu, which is released during the write.
func (c *Cache) saveAccess() error {
	b := chunkfile.BeginAccess(c.space.Files)
	c.space.EachAccess(func(e *space.Entry, at int64) { b = chunkfile.AppendAccess(b, e.Owner.(*extent).nonce, at) })
	c.mu.Unlock()
	defer c.mu.Lock()
	return c.disk.SaveAccess(b)
}

const (
	saveInterval = time.Minute
	// spaceCheckInterval is short enough that a fast writer cannot use up the disk's headroom between two
	// checks.
	spaceCheckInterval = time.Second
)

// housekeep saves the access table, monitors the free disk space and memory, and trims the cache on
// request.
func (c *Cache) housekeep() {
	save := time.NewTicker(saveInterval)
	check := time.NewTicker(spaceCheckInterval)
	defer save.Stop()
	defer check.Stop()
	trim := time.NewTimer(0)
	<-trim.C
	defer trim.Stop()
	var last time.Time
	for {
		select {
		case <-c.ctx.Done():
			return
		case <-save.C:
			c.buffers.drop()
			c.retryDispose()
			c.mu.Lock()
			c.space.Backfills.Prune(time.Now())
			var err error
			if c.walked {
				err = c.saveAccess()
			}
			c.mu.Unlock()
			if err != nil && !errors.Is(err, unix.ENOSPC) { // a full disk does not count as failing
				c.health.failed("save access table", err)
			}
		case <-check.C:
			c.refreshMemory()
			c.mu.Lock()
			c.pruneScans()
			c.space.ExpireAhead(time.Now())
			c.expireUnwritten(time.Now())
			c.mu.Unlock()
			if c.refreshBudget() {
				c.trim()
			}
		case <-c.trimWanted:
			trim.Reset(max(0, c.opts.TrimMinInterval-time.Since(last)))
		case <-trim.C:
			c.trim()
			last = time.Now()
		}
	}
}
