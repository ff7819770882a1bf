package chunkcache

import "strings"

// Usage calls each for every object that has data in the cache. It passes the readable end of the
// key, in which _ may replace other characters, and the number of cached bytes.
func (c *Cache) Usage(each func(readable string, bytes int64)) {
	type use struct {
		dir   string
		bytes int64
	}
	c.mu.Lock()
	all := make([]use, 0, len(c.objects))
	for _, o := range c.objects {
		bytes := int64(0)
		for _, e := range o.extents {
			if e.state == stored || e.state == inMemory {
				bytes += e.length()
			}
		}
		if bytes > 0 {
			all = append(all, use{o.dir, bytes})
		}
	}
	c.mu.Unlock()
	for _, u := range all {
		_, readable, _ := strings.Cut(u.dir, "-")
		each(readable, u.bytes)
	}
}
