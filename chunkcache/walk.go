package chunkcache

import (
	"cmp"
	"context"
	"slices"

	"github.com/tierfs/tierfs/chunkcache/internal/chunkfile"
	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
)

// walk scans the cache directory at startup to find the extents of earlier runs. Nothing new is
// written until it has finished, so that the budget is not exceeded. Reads work in the meantime,
// because the directory of an object that is read is scanned immediately.
func (c *Cache) walk() {
	table, err := c.disk.LoadAccess()
	if err != nil {
		c.log.Warn("cannot read the cache's access times; using the files' modification times", "err", err)
	}
	c.mu.Lock()
	c.access = table
	c.mu.Unlock()
	if err := c.disk.Tag(); err != nil {
		c.health.failed("mark directory", err)
	}
	err = c.disk.EachObject(c.ctx, c.adopt)
	if c.ctx.Err() != nil {
		return
	}
	if err != nil {
		c.health.failed("read directory", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.scanning > 0 { // scans that readers have triggered
		c.freed.Wait()
	}
	c.space.Rank(c.found)
	c.found = nil
	c.access = nil
	c.scanned = nil
	c.walked = true
	c.sched.BackgroundAllowed = true
	close(c.walkDone)
	c.requestTrim()
	c.dispatch()
}

// adopt scans the directory of an object, unless a reader has already triggered that scan.
func (c *Cache) adopt(h fetch.Hash, dir string) {
	c.mu.Lock()
	if mine, ok := c.scanned[h]; ok {
		c.mu.Unlock()
		if mine == dir {
			return
		}
		if err := c.disk.RemoveAll(dir); err != nil { // a second directory of the same object
			c.health.failed("read directory", err)
		}
		return
	}
	obj := &object{hash: h, dir: dir}
	c.objects[h] = obj
	c.beginScan(obj)
	c.mu.Unlock()
	c.scanObject(obj)
}

// registerObject adds an object that is being read to the cache's maps, and waits until its
// directory has been scanned. The caller holds c.mu, which is released during the wait.
func (c *Cache) registerObject(ctx context.Context, key string) error {
	h := fetch.HashKey(key)
	obj := c.objects[h]
	if obj == nil {
		obj = &object{hash: h, dir: chunkfile.DirName(h, key)}
		c.objects[h] = obj
		if _, ok := c.scanned[h]; !ok && !c.walked {
			c.beginScan(obj)
			c.wg.Go(func() { c.scanObject(obj) })
		}
	}
	obj.key = key
	c.byKey[key] = obj
	if obj.dirScan == nil {
		return nil
	}
	scan := obj.dirScan
	obj.users++
	c.mu.Unlock()
	var err error
	select {
	case <-scan:
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	c.mu.Lock()
	obj.users--
	if err != nil {
		c.forgetIfUnused(obj)
	}
	return err
}

// beginScan marks obj as being scanned. The caller holds c.mu, and must call scanObject.
func (c *Cache) beginScan(obj *object) {
	obj.dirScan = make(chan struct{})
	c.scanning++
	c.scanned[obj.hash] = obj.dir
}

// scanObject reads the directory of obj. Chunk files become extents; everything else is removed.
func (c *Cache) scanObject(obj *object) {
	var found []*extent
	err := c.disk.EachFile(obj.hash, obj.dir, func(id chunkfile.ID) {
		e := makeExtent(obj, id.Start, id.End, id.Nonce)
		e.state = stored
		e.Accessed = c.lastAccess(id)
		found = append(found, e)
	})
	if err != nil {
		c.health.failed("read directory", err)
	}
	slices.SortFunc(found, func(a, b *extent) int {
		return cmp.Or(cmp.Compare(a.Start, b.Start), cmp.Compare(b.End, a.End), cmp.Compare(a.nonce, b.nonce))
	})
	var drop []*extent
	c.mu.Lock()
	for _, e := range found {
		c.space.Found(&e.Entry, chunkfile.Size(e.Start, e.Length()))
		if obj.insert(e) {
			c.found = append(c.found, &e.Entry)
			continue
		}
		c.space.Remove(&e.Entry)
		e.state = removed
		drop = append(drop, e)
	}
	close(obj.dirScan)
	obj.dirScan = nil
	c.scanning--
	c.freed.Broadcast()
	c.forgetIfUnused(obj)
	c.mu.Unlock()
	c.dispose(drop)
	if len(found) == 0 {
		c.disk.Rmdir(obj.dir)
	}
}

// lastAccess returns the time of the last read of a file, from the access table, or else its mtime.
func (c *Cache) lastAccess(id chunkfile.ID) int64 {
	c.mu.Lock()
	at, ok := c.access[id.Nonce]
	c.mu.Unlock()
	if ok {
		return at
	}
	return c.disk.ModTime(id)
}
