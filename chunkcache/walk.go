package chunkcache

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

// walk scans the cache directory at startup to find the extents of earlier runs. Nothing new is
// written until it has finished, so that the budget is not exceeded. Reads work in the meantime,
// because the directory of an object that is read is scanned immediately.
func (c *Cache) walk() {
	table, err := c.loadAccess()
	if err != nil {
		c.log.Warn("cannot read the cache's access times; using the files' modification times", "err", err)
	}
	c.mu.Lock()
	c.access = table
	c.mu.Unlock()
	if err := c.disk.tag(); err != nil {
		c.diskFailed("mark directory", err)
	}
	err = c.disk.each(chunksDir, func(d fs.DirEntry) error {
		if c.ctx.Err() != nil {
			return c.ctx.Err()
		}
		if h, ok := parseDirName(d.Name()); ok && d.IsDir() {
			c.adopt(h, d.Name())
		} else {
			c.removeForeign(chunksDir, d)
		}
		return nil
	})
	if c.ctx.Err() != nil {
		return
	}
	if err != nil {
		c.diskFailed("read directory", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.scanning > 0 { // scans that readers have triggered
		c.freed.Wait()
	}
	c.space.rank(c.found)
	c.found = nil
	c.access = nil
	c.scanned = nil
	c.walked = true
	c.sched.backgroundAllowed = true
	close(c.walkDone)
	c.requestTrim()
	c.dispatch()
}

// adopt scans the directory of an object, unless a reader has already triggered that scan.
func (c *Cache) adopt(h hash, dir string) {
	c.mu.Lock()
	if mine, ok := c.scanned[h]; ok {
		c.mu.Unlock()
		if mine != dir {
			c.removeAll(dir)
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
	h := hashKey(key)
	obj := c.objects[h]
	if obj == nil {
		obj = &object{hash: h, dir: dirName(h, key)}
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
	dir := chunksDir + "/" + obj.dir
	err := c.disk.each(dir, func(d fs.DirEntry) error {
		start, length, nonce, ok := parseFileName(d.Name())
		if !ok || !d.Type().IsRegular() {
			c.removeForeign(dir, d)
			return nil
		}
		e := makeExtent(obj, start, start+length, nonce)
		e.state = stored
		e.accessed = c.lastAccess(dir, d.Name(), nonce)
		found = append(found, e)
		return nil
	})
	if err != nil {
		c.diskFailed("read directory", err)
	}
	slices.SortFunc(found, func(a, b *extent) int {
		return cmp.Or(cmp.Compare(a.start, b.start), cmp.Compare(b.end, a.end), cmp.Compare(a.nonce, b.nonce))
	})
	var drop []*extent
	c.mu.Lock()
	for _, e := range found {
		c.space.found(&e.entry, fileSize(e.start, e.length()))
		if obj.insert(e) {
			c.found = append(c.found, &e.entry)
			continue
		}
		c.space.remove(&e.entry)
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
		c.disk.rmdir(obj.dir)
	}
}

// lastAccess returns the time of the last read of a file, from the access table, or else its mtime.
func (c *Cache) lastAccess(dir, name string, nonce uint64) int64 {
	c.mu.Lock()
	at, ok := c.access[nonce]
	c.mu.Unlock()
	if ok {
		return at
	}
	var st unix.Stat_t
	if err := linux.Stat(c.opts.Dir, dir+"/"+name, &st); err != nil {
		return 0
	}
	return st.Mtim.Nano()
}

// removeForeign removes an entry of dir that is not a complete cache file. A directory is removed
// only if it is empty.
func (c *Cache) removeForeign(dir string, d fs.DirEntry) {
	flags := 0
	if d.IsDir() {
		flags = unix.AT_REMOVEDIR
	}
	if err := linux.Unlink(c.opts.Dir, dir+"/"+d.Name(), flags); err != nil && !errors.Is(err, unix.ENOENT) {
		c.log.Warn("cannot remove an unknown file from the cache directory", "name", dir+"/"+d.Name(), "err", err)
	}
}

// removeAll removes an object's directory and the files in it. It is used for a duplicate directory
// of the same object.
func (c *Cache) removeAll(dir string) {
	path := chunksDir + "/" + dir
	err := c.disk.each(path, func(d fs.DirEntry) error {
		c.removeForeign(path, d)
		return nil
	})
	if err != nil {
		c.diskFailed("read directory", err)
	}
	c.disk.rmdir(dir)
}

// each calls fn for every entry of a directory. A directory that does not exist counts as empty.
func (d disk) each(path string, fn func(fs.DirEntry) error) error {
	f, err := d.list(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	for {
		entries, err := f.ReadDir(256)
		for _, e := range entries {
			if err := fn(e); err != nil {
				return err
			}
		}
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// tag marks the directory as a cache for backup programs.
func (d disk) tag() error {
	fd, err := d.open(tagFile, os.O_WRONLY|unix.O_CREAT|unix.O_EXCL)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return pwrite(fd, []byte(tagText), 0)
}
