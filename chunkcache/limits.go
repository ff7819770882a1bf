package chunkcache

import "time"

// Limits are the options that may change while the cache is in use. They have the same meaning as
// in [Options].
type Limits struct {
	Size                    int64
	SizePercent, MaxObjects int
	Concurrency             int
	Bandwidth               int64
}

// Dir returns the descriptor of the cache directory. A caller can move the cache by pointing the
// descriptor at another directory with dup3(2). The cache then fetches again whatever it does not
// find there.
func (c *Cache) Dir() int { return c.opts.Dir }

// SetLimits replaces the limits. Running fetches continue. SetLimits returns once the cache has
// been trimmed to the new limits.
func (c *Cache) SetLimits(l Limits) {
	o := Options{Size: l.Size, SizePercent: l.SizePercent, MaxObjects: l.MaxObjects, Concurrency: l.Concurrency}.withDefaults()
	c.mu.Lock()
	if o.Size != c.opts.Size || o.SizePercent != c.opts.SizePercent {
		c.thrash = thrash{} // it was measured against the old size
	}
	c.opts.Size = o.Size
	c.opts.SizePercent = o.SizePercent
	c.opts.MaxObjects = o.MaxObjects
	c.opts.Concurrency = o.Concurrency
	scheduled := c.bucket.scheduled
	c.bucket = newBucket(l.Bandwidth, time.Now())
	c.bucket.scheduled = scheduled
	c.dispatch()
	c.mu.Unlock()
	if c.refreshBudget() {
		c.trim()
	}
}
