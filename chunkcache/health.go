package chunkcache

import "time"

// retryInterval is the time after a failure of the disk until the next write is tried.
const retryInterval = 5 * time.Second

// diskUsable reports whether the disk should be written to: it works, or retryInterval is over.
func (c *Cache) diskUsable() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.failing || time.Now().After(c.retryAt)
}

// diskFailed records a failure of the disk. Until it works again nothing is written to it. Only the first failure is logged.
func (c *Cache) diskFailed(what string, err error) {
	c.mu.Lock()
	changed := !c.failing
	c.failing, c.retryAt = true, time.Now().Add(retryInterval)
	c.mu.Unlock()
	if changed {
		c.log.Error("the cache disk is failing; reads bypass the cache", "operation", what, "err", err)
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
