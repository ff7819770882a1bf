package chunkcache

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache/internal/chunkfile"
	"github.com/tierfs/tierfs/internal/objstore"
)

// ReadAt fills all of p with the object's bytes at off, or returns an error. It waits for the store
// if any part is not cached. If ctx is done, ReadAt returns its cause, and the fetch continues for
// later readers. The other errors wrap ErrRange, ErrBadObject, ErrClosed or an error of the store.
// After an error, the content of p is undefined. ReadAt is safe for concurrent use.
func (c *Cache) ReadAt(ctx context.Context, o Object, p []byte, off int64) error {
	_, err := c.read(ctx, o, p, off, nil)
	return err
}

// read implements ReadAt, ReadOrBorrow and Lookup. It returns the end of the send that is being fetched
// for the read, or 0. If borrow is not nil and one load has all the bytes, read passes that load to it,
// still pinned, instead of filling p.
func (c *Cache) read(ctx context.Context, o Object, p []byte, off int64, borrow func(pinned)) (sendEnd int64, _ error) {
	if off < 0 || off > o.Size || int64(len(p)) > o.Size-off {
		return 0, fmt.Errorf("%w: %d bytes at %d of %s, which has %d", ErrRange, len(p), off, o.Key, o.Size)
	}
	c.readers.Add(1)
	defer c.endRead()
	cold, retried := false, false
	for at := 0; at < len(p); {
		pos := off + int64(at)
		g, err := c.pin(ctx, o, pos, int64(len(p)-at), at == 0 && !retried)
		if err != nil {
			c.abandon(o.Key, pos, off+int64(len(p)))
			return 0, c.readDone(true, err)
		}
		sendEnd = max(sendEnd, g.sendEnd)
		n := int(min(int64(len(p)-at), g.extent.End-pos))
		waited, err := c.awaitBytes(ctx, g, pos+int64(n))
		cold = cold || waited
		mayLend := borrow != nil && g.load != nil && n == len(p)
		if err == nil && mayLend {
			borrow(g)
			break
		}

		if err == nil {
			err = c.copyOut(o, g, p[at:at+n], pos)
		}
		background := c.unpin(&g)
		switch {
		case err == nil:
			at += n
		case errors.Is(err, chunkfile.ErrCorrupt), errors.Is(err, errCanceled):
		case background && !retried && ctx.Err() == nil && c.ctx.Err() == nil:
			retried = true // a background fetch failed, so try one for this reader
		default:
			c.abandon(o.Key, pos, off+int64(len(p)))
			return 0, c.readDone(true, err)
		}
	}
	c.countBytes(o.Key, off, int64(len(p)), cold)
	return sendEnd, c.readDone(cold, nil)
}

// TryReadAt is like ReadAt for cached data. It returns false if ReadAt would wait for the store,
// for a fetch or for a function of o. The content of p is then undefined.
func (c *Cache) TryReadAt(o Object, p []byte, off int64) bool {
	if off < 0 || off > o.Size || int64(len(p)) > o.Size-off {
		return false
	}
	c.readers.Add(1)
	defer c.endRead()
	for at := 0; at < len(p); {
		pos := off + int64(at)
		g, ok := c.pinReady(o, pos, int64(len(p)-at), at == 0)
		if !ok {
			return false
		}
		n := int(min(int64(len(p)-at), g.extent.End-pos))
		err := c.copyOut(o, g, p[at:at+n], pos)
		c.unpin(&g)
		if err != nil {
			return false
		}
		at += n
	}
	c.countBytes(o.Key, off, int64(len(p)), false)
	_ = c.readDone(false, nil)
	return true
}

// coldResultTTL is how long TryReadAt may read an extent of cold readers without a new call of
// Object.Cold.
const coldResultTTL = time.Second

// pinReady is like pin for an extent whose requested bytes have already arrived. It returns false
// if there is no such extent.
func (c *Cache) pinReady(o Object, off, n int64, first bool) (pinned, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.readyExtent(o, off, n)
	if e == nil {
		return pinned{}, false
	}
	g := c.pinExtent(o, e, off, n, false)
	if first {
		c.advance(g, o, off, n)
	}
	return g, true
}

// readyExtent returns the extent at off if a read of n bytes would not wait for it, or else nil. The
// caller holds c.mu.
func (c *Cache) readyExtent(o Object, off, n int64) *extent {
	obj := c.byKey[o.Key]
	if c.closed || obj == nil || obj.dirScan != nil {
		return nil
	}
	e := obj.find(off)
	if e == nil || (e.Cold && time.Now().UnixNano()-e.Accessed > int64(coldResultTTL)) {
		return nil
	}
	if l := e.load; l != nil {
		if over, err := l.poll(c.needed(o, e, off, n, false)); !over || err != nil {
			return nil
		}
	}
	return e
}

// endRead ends a read, and wakes Close after the last one.
func (c *Cache) endRead() {
	if c.readers.Add(-1) == 0 && c.closing.Load() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.freed.Broadcast()
	}
}

// readDone counts one read by whether it has waited for the store, and returns err.
func (c *Cache) readDone(cold bool, err error) error {
	if cold {
		c.misses.Add(1)
		c.opts.Metrics.Miss()
	} else {
		c.hits.Add(1)
		c.opts.Metrics.Hit()
	}
	return err
}

// pinned is an extent that a reader is using. The extent is not dropped before unpin.
type pinned struct {
	extent *extent
	load   *load           // has the data in memory; may be nil
	file   *chunkfile.File // nil if load is set, or the file is not open yet
	// need is the position up to which the load must have arrived before the reader is served.
	need int64
	// sendEnd is the result of Cache.endOfSend.
	sendEnd int64
}

// mustWait reports whether the reader's bytes have not arrived yet.
func (g pinned) mustWait() bool {
	if g.load == nil {
		return false
	}
	over, _ := g.load.poll(g.need)
	return !over
}

// pin returns the extent that contains off. It first queues fetches for the parts of the n bytes at
// off that are neither cached nor being fetched.
func (c *Cache) pin(ctx context.Context, o Object, off, n int64, first bool) (pinned, error) {
	var t *table
	planned := false
	cold := coldCheck{o: o}
	c.mu.Lock()
	defer c.mu.Unlock()
	for !c.closed {
		obj := c.byKey[o.Key]
		if obj == nil || obj.dirScan != nil {
			if err := c.registerObject(ctx, o.Key); err != nil {
				return pinned{}, err
			}
			continue
		}
		e := obj.find(off)
		if (e == nil || e.Cold) && !cold.known {
			c.mu.Unlock()
			cold.evaluate()
			c.mu.Lock()
			continue
		}
		if cold.known {
			obj.cold = cold.cold
		}
		if cold.cold {
			c.space.Backfills.Note(obj, time.Now())
		}
		if e != nil && c.usable(o, e, off, n) {
			if e.Cold && !cold.cold {
				c.space.UnmarkCold(&e.Entry)
			}
			g := c.pinExtent(o, e, off, n, planned)
			if first {
				c.advance(g, o, off, n)
			}
			return g, nil
		}
		if t == nil {
			t = c.cachedTable(obj, o.Size)
		}
		if t == nil {
			var err error
			if t, err = c.awaitTable(ctx, obj, o, c.await); err != nil {
				return pinned{}, err
			}
			continue
		}
		c.plan(obj, o, t, off, n)
		planned = true
		c.dispatch()
	}
	return pinned{}, ErrClosed
}

// coldCheck caches the result of Object.Cold, which is called at most once per read.
type coldCheck struct {
	o           Object
	known, cold bool
}

func (a *coldCheck) evaluate() {
	a.known = true
	a.cold = a.o.Cold != nil && a.o.Cold()
}

// needed returns the position up to which the data of e must have arrived for a read. A header read
// also waits for its send, unless it is a lookup, whose caller decides that. The caller holds c.mu.
func (c *Cache) needed(o Object, e *extent, off, n int64, planned bool) int64 {
	end := off + n
	if n <= c.policy.HeaderRead && !o.forLookup {
		end = max(end, c.endOfSend(e, planned))
	}
	return min(end, e.End)
}

// endOfSend returns how far the data should have arrived before a header read is answered for which e
// is being fetched, as the package documentation explains. It returns 0 for any other extent. The
// caller holds c.mu.
func (c *Cache) endOfSend(e *extent, planned bool) int64 {
	switch {
	case planned:
		return e.Start + c.policy.FirstAnswer
	case e.predicted:
		return min(e.Start+c.policy.FirstAnswer, e.End)
	}
	return 0
}

// pinExtent pins e for a read of o. The caller holds c.mu.
func (c *Cache) pinExtent(o Object, e *extent, off, n int64, planned bool) pinned {
	e.Pins++
	g := pinned{extent: e, load: e.load, file: e.file, need: c.needed(o, e, off, n, planned), sendEnd: c.endOfSend(e, planned)}
	if l := e.load; l != nil {
		l.refs++
		l.urgency.Raise(objstore.Waiting)
		l.beginTurn(n)
	}
	if off+n >= e.End && !o.forPrefetch {
		e.ReadToEnd = true
	}
	e.referenced = true
	c.space.Touch(&e.Entry, time.Now())
	if e.predicted {
		c.predictionHit(e, o, off)
	}
	return g
}

// usable reports whether a read of n bytes at off should wait for e. If e is a background fetch
// that has not started and would first download many bytes before off, usable drops e and returns
// false. The reader's own bytes are then fetched first, and the rest of the chunk afterwards. The
// caller holds c.mu.
func (c *Cache) usable(o Object, e *extent, off, n int64) bool {
	switch {
	case e.state != queued:
		return true
	case o.forLookup:
		return c.expedite(e)
	case !e.load.Class.IsBackground():
	case min(off+n, e.End)-e.Start > c.policy.FirstFetch+n:
		c.cancelQueued(e)
		return false
	}
	c.promote(e, classOf(o))
	return true
}

// awaitTable waits for the index of obj with the function await, for which readers pass
// Cache.await. The caller holds c.mu, which is released during the wait.
func (c *Cache) awaitTable(ctx context.Context, obj *object, o Object, await func(context.Context, <-chan struct{}) error) (*table, error) {
	call := c.loadTable(obj, o)
	obj.users++
	c.mu.Unlock()
	err := await(ctx, call.done)
	c.mu.Lock()
	obj.users--
	if err != nil {
		c.forgetIfUnused(obj)
		return nil, err
	}
	if call.table == nil {
		c.forgetIfUnused(obj)
		return nil, cmp.Or(call.err, ErrClosed)
	}
	return call.table, nil
}

// await waits for done, and counts the reader as waiting for the store.
func (c *Cache) await(ctx context.Context, done <-chan struct{}) error {
	defer c.countWaiting()()
	return awaitUncounted(ctx, done)
}

// awaitUncounted waits for done without counting the caller as a waiting reader.
func awaitUncounted(ctx context.Context, done <-chan struct{}) error {
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// countWaiting counts a reader as waiting for the store, until the returned function is called.
func (c *Cache) countWaiting() func() {
	c.waiting.Add(1)
	c.opts.Metrics.Waiting(1)
	start := time.Now()
	return func() {
		c.waiting.Add(-1)
		c.opts.Metrics.Waiting(-1)
		c.opts.Metrics.ColdRead(time.Since(start).Seconds())
	}
}

// awaitBytes waits until a pinned extent may be read up to end, and reports whether it had to wait for
// the store.
func (c *Cache) awaitBytes(ctx context.Context, g pinned, end int64) (waited bool, err error) {
	if g.load == nil {
		return false, nil
	}
	waited, err = c.awaitLoad(ctx, g.load, g.need)
	if err == nil {
		return waited, nil
	}

	// The reader's own bytes may have arrived and been verified despite the error.
	if over, own := g.load.poll(end); over && own == nil {
		return waited, nil
	}
	return waited, err
}

// copyOut fills p from a pinned extent whose bytes have arrived. It drops the extent if its file is
// damaged.
func (c *Cache) copyOut(o Object, g pinned, p []byte, pos int64) error {
	if g.load != nil {
		copy(p, g.load.buf[pos-g.extent.Start:])
		return nil
	}
	err := c.readFile(o, g, p, pos)
	if errors.Is(err, chunkfile.ErrCorrupt) {
		c.discard(g.extent, err)
	}
	return err
}

func (c *Cache) readFile(o Object, g pinned, p []byte, pos int64) (err error) {
	f := g.file
	if f == nil {
		f, err = c.openFile(g.extent)
		if err != nil {
			return err
		}
	}
	return f.ReadAt(p, pos)
}

func (c *Cache) awaitLoad(ctx context.Context, l *load, need int64) (bool, error) {
	if over, err := l.poll(need); over {
		return false, err
	}
	defer c.countWaiting()()
	return true, l.wait(ctx, need)
}

// unpin ends the use of an extent, and reports whether it was a background fetch.
func (c *Cache) unpin(g *pinned) (background bool) {
	c.mu.Lock()
	e := g.extent
	e.Pins--
	if l := g.load; l != nil {
		background = l.Class.IsBackground()
		l.noteConsumed(e)
		if c.unref(l) {
			c.dispatch()
		}
	}
	var f *chunkfile.File
	if e.state == removed {
		f = c.open.detach(e)
	}
	c.mu.Unlock()
	f.Close()
	return background
}

// discard drops a chunk whose file is damaged.
func (c *Cache) discard(e *extent, err error) {
	c.mu.Lock()
	if e.state != stored {
		c.mu.Unlock()
		return
	}
	c.remove(e)
	c.mu.Unlock()
	if errors.Is(err, unix.EIO) {
		c.health.failed("read chunk", err)
	}
	c.opts.Metrics.BadChunk()
	c.log.Warn("dropped a corrupt chunk from the cache; the next read fetches it again", "object", e.obj.dir, "chunk", e.fileID().Name(), "err", err)
	c.dispose([]*extent{e})
}

// countBytes adds a successful read of n bytes at off to the ReadBytes and HitBytes of Stats. Whether
// the read has waited does not suffice to tell a hit, because read-ahead keeps a scan of uncached
// data from waiting.
func (c *Cache) countBytes(key string, off, n int64, waited bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var hit int64
	if obj := c.byKey[key]; obj != nil {
		for _, e := range obj.extents[obj.at(off):] {
			if e.Start >= off+n {
				break
			}
			lo := max(off, e.Start)
			hi := min(off+n, e.End)
			hit += hi - lo - e.unread.Take(lo, hi)
		}
	}
	if waited {
		hit = 0
	}
	c.readBytes += n
	c.hitBytes += hit
	c.opts.Metrics.Read(n, hit)
}
