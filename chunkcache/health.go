package chunkcache

import "time"

// retryInterval is the time after a disk failure until the next write is attempted.
const retryInterval = 5 * time.Second

// diskUsable reports whether the cache should write to the disk, because the disk works or
// retryInterval has elapsed.
func (c *Cache) diskUsable() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.failing || time.Now().After(c.retryAt)
}

// diskFailed records a disk failure, which suspends writes for retryInterval. Only the first of
// consecutive failures is logged.
func (c *Cache) diskFailed(op string, err error) {
	c.mu.Lock()
	changed := !c.failing
	c.failing, c.retryAt = true, time.Now().Add(retryInterval)
	c.mu.Unlock()
	if changed {
		c.log.Error("the cache disk is failing; reads bypass the cache", "operation", op, "err", err)
	}
}

// diskWorked records that a chunk was written.
func (c *Cache) diskWorked() {
	c.mu.Lock()
	changed := c.failing
	c.failing = false
	c.mu.Unlock()
	if changed {
		c.log.Info("the cache disk has recovered")
	}
}
