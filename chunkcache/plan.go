package chunkcache

// headerRead is the largest read that may be a broker's read of a batch header. The kernel makes it 4 KiB, or 16 KiB with its
// first read-ahead.
const headerRead = 16 << 10

// smallFetch is the smallest fetch for larger reads. A smaller one would hardly arrive sooner.
const smallFetch = 64 << 10

// minFetch returns the smallest fetch for a read of n bytes.
func (c *Cache) minFetch(n int64) int64 {
	if n <= headerRead {
		return c.opts.FirstFetch
	}
	return min(c.opts.FirstFetch, smallFetch)
}

// SetFirstFetch changes Options.FirstFetch and Options.FirstAnswer for the reads to come.
func (c *Cache) SetFirstFetch(fetch, answer int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.opts.FirstFetch, c.opts.FirstAnswer = fetch, min(answer, fetch)
}

// plan queues fetches for those of the n bytes at off that are neither cached nor being fetched. Each fetch begins at the last
// batch start before the first missing byte, and is at least minFetch long if nothing cached follows sooner and the read is not scattered. c.mu is held.
func (c *Cache) plan(obj *object, o Object, t *table, off, n int64) {
	c.dropMisfits(obj, t, off, off+n)
	for pos := off; pos < off+n; {
		if e := obj.find(pos); e != nil {
			pos = e.end
			continue
		}
		lo, hi := obj.gap(pos, o.Size)
		start := max(lo, t.floor(pos))
		l := &load{object: o, table: t, start: start, class: waiting}
		if isScattered(obj, o, t, pos) {
			l.end = c.firstEnd(t, start, min(off+n, hi), hi, 0)
		} else {
			l.end = c.firstEnd(t, start, min(off+n, hi), hi, c.minFetch(n))
			l.fill = [2]int64{pos, min(off+n, l.end)}
		}
		c.add(obj, l)
		pos = l.end
	}
}

// firstEnd returns where a reader's fetch from start ends. want is the end of what the reader wants, hi the next position that
// is cached, least the smallest size of the fetch. A read of more than a chunk is divided into several fetches.
func (c *Cache) firstEnd(t *table, start, want, hi, least int64) int64 {
	if most := start + max(c.opts.ChunkSize, c.opts.FirstFetch); want > most {
		if cut := t.floor(most); cut > start {
			return min(cut, hi)
		}
		want = start + 1
	}
	return min(hi, t.ceil(min(t.size, max(want, start+least))))
}

// dropMisfits drops extents in and beside [lo, hi) whose borders are no batch starts of today's index: what would be fetched
// between them could not be checked. c.mu is held.
func (c *Cache) dropMisfits(obj *object, t *table, lo, hi int64) {
	var misfits, drop []*extent
	for i := max(0, obj.at(lo)-1); i < len(obj.extents) && obj.extents[i].start <= hi; i++ {
		if e := obj.extents[i]; e.state >= stored && !(t.canBorder(e.start) && t.canBorder(e.end)) {
			misfits = append(misfits, e)
		}
	}
	obj.users++ // the caller still needs it
	for _, e := range misfits {
		if e.state == held {
			c.release(e)
			continue
		}
		c.remove(e)
		drop = append(drop, e)
	}
	obj.users--
	if len(drop) > 0 {
		c.wg.Go(func() { c.dispose(drop) })
	}
}

// fillChunk queues fetches for what is missing of the chunks around a reader's read. The part before the read is fetched when the part
// after it is there, because brokers read forward. c.mu is held.
func (c *Cache) fillChunk(obj *object, l *load) {
	if c.failing {
		return
	}
	t := l.table
	for k := t.chunkAt(l.fill[0]); k <= t.chunkAt(l.fill[1]-1); k++ {
		lo, hi := t.chunk(k)
		c.dropMisfits(obj, t, lo, hi)
		var after [][2]int64
		if !l.fillsAfter { // else a cache that is too small for the chunk would fetch it for ever
			after = obj.gaps(max(lo, l.fill[0]), hi)
		}
		for _, g := range after {
			c.addBackground(obj, &load{object: l.object, table: t, start: g[0], end: g[1], class: filling, fill: l.fill, fillsAfter: true})
		}
		if len(after) > 0 {
			continue
		}
		for _, g := range obj.gaps(lo, min(hi, l.fill[0])) {
			c.addBackground(obj, &load{object: l.object, table: t, start: g[0], end: g[1], class: ahead})
		}
	}
}

// addBackground queues a fetch that no reader waits for. What is read ahead and not read yet may take a quarter of the budget; for cold
// readers that is half of coldShare while others need room. It returns false when this is used up, and for cold readers when there are
// too many of them. c.mu is held.
func (c *Cache) addBackground(obj *object, l *load) bool {
	most, have := c.space.budget/4, c.aheadBytes
	if obj.cold {
		if c.tooManyCold() {
			return false
		}
		if have = c.coldAheadBytes; c.contended() {
			most = c.coldShare() / 2
		}
	}
	if l.class.isGuess() && have > 0 && have+l.end-l.start > most {
		return false
	}
	c.add(obj, l)
	return true
}
