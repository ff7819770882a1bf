package chunkcache

import "time"

// retryInterval is the time after a disk failure until the next write is attempted.
const retryInterval = 5 * time.Second

// diskFailing reports whether the disk has failed, and no chunk has been written since.
func (c *Cache) diskFailing() bool { return c.retryAt.Load() != nil }

// diskUsable reports whether the cache should write to the disk, because the disk works or
// retryInterval has elapsed.
func (c *Cache) diskUsable() bool {
	retryAt := c.retryAt.Load()
	return retryAt == nil || time.Now().After(*retryAt)
}

// diskFailed records a disk failure, which suspends writes for retryInterval. Only the first of
// consecutive failures is logged.
func (c *Cache) diskFailed(op string, err error) {
	retryAt := time.Now().Add(retryInterval)
	if c.retryAt.Swap(&retryAt) == nil {
		c.log.Error("the cache disk is failing; reads bypass the cache", "operation", op, "err", err)
	}
}

// diskWorked records that a chunk was written.
func (c *Cache) diskWorked() {
	if c.retryAt.Swap(nil) != nil {
		c.log.Info("the cache disk has recovered")
	}
}
