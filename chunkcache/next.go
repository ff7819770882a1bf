package chunkcache

import "time"

// readNextAhead reads ahead into the object that follows obj, for a reader that approaches the end
// of obj. window is the reader's read-ahead in chunks. Object.Next is called in the background, so
// that the reader does not wait for it. The caller holds c.mu.
func (c *Cache) readNextAhead(obj *object, next func() (Object, bool), bytes, window int64) {
	obj.readingNext = true
	obj.users++
	cold := obj.cold
	c.wg.Go(func() {
		o, ok := next()
		c.mu.Lock()
		defer c.mu.Unlock()
		if ok {
			c.readAheadInto(o, bytes, window, cold)
		}
		obj.readingNext = false
		obj.users--
		c.forgetIfUnused(obj)
	})
}

// readAheadInto reads ahead the first bytes of an object. The caller holds c.mu, which is released
// while readAheadInto waits.
func (c *Cache) readAheadInto(o Object, bytes, window int64, cold bool) {
	obj := c.byKey[o.Key]
	for obj == nil || obj.scan != nil {
		if c.closed || c.registerObject(c.ctx, o.Key) != nil {
			return
		}
		obj = c.byKey[o.Key]
	}
	if c.closed {
		return
	}
	if len(obj.extents) == 0 {
		obj.cold = cold // the object has no reader of its own yet
	}
	until := min(bytes, o.Size)
	if obj.streams == nil {
		obj.streams = new(streams)
	}
	stream := obj.streams.expect(until, window)
	if stream != nil { // the first extent may be short, so the second is preloaded too
		c.preloadAt(obj, stream, 0)
		c.preloadAfter(obj, stream, 0)
	}
	if t := c.cachedTable(obj, o.Size); t != nil {
		obj.users++ // keeps obj registered even if nothing is fetched
		until = c.readAhead(obj, o, t, 0, until)
		if stream != nil {
			stream.ahead = until
		}
		obj.users--
		c.forgetIfUnused(obj)
		return
	}
	call := c.loadTable(obj, o)
	call.ahead = append(call.ahead, [2]int64{0, until})
}

// expect adds a stream that starts at 0 and has been read ahead up to until. It returns nil if a
// reader is already at the start of the object.
func (s *streams) expect(until, window int64) *stream {
	for i := range s.list {
		if m := &s.list[i]; m.next > 1 && m.next <= slack {
			return nil
		}
	}
	m, _ := s.match(0, 1)
	m.ahead = until
	m.window = window
	m.entered = time.Time{}
	return m
}
