package metrics

// This file keeps released names working.

// Foreseen is a released name.
//
// Deprecated: Use [Cache.Prefetched].
func (c *Cache) Foreseen() {
	c.Prefetched()
}

// ForeseenRight is a released name.
//
// Deprecated: Use [Cache.PrefetchHit].
func (c *Cache) ForeseenRight() {
	c.PrefetchHit()
}

// Answered is a released name.
//
// Deprecated: Use [Fuse.Completed].
func (f *Fuse) Answered() int64 {
	return f.Completed()
}

// RetireRefused is a released name.
//
// Deprecated: Use [Tier.DeletionRefused].
func (t *Tier) RetireRefused() {
	t.DeletionRefused()
}

// Retired is a released name.
//
// Deprecated: Use [Upload.GarbageCollected].
func (u *Upload) Retired(n int) {
	u.GarbageCollected(n)
}
