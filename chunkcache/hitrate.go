package chunkcache

// countBytes adds a successful read of n bytes at off to the ReadBytes and HitBytes of Stats. Whether
// the read has waited does not suffice to tell a hit, because read-ahead keeps a scan of uncached
// data from waiting.
func (c *Cache) countBytes(key string, off, n int64, waited bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var hit int64
	if obj := c.byKey[key]; obj != nil {
		for _, e := range obj.extents[obj.at(off):] {
			if e.start >= off+n {
				break
			}
			lo := max(off, e.start)
			hi := min(off+n, e.end)
			hit += hi - lo - e.unread.take(lo, hi)
		}
	}
	if waited {
		hit = 0
	}
	c.readBytes += n
	c.hitBytes += hit
	c.opts.Metrics.Read(n, hit)
}
