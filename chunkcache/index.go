package chunkcache

import (
	"errors"
	"fmt"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
)

// BlockChecksums contains the block checksums of an object that has no checksums of its own.
type BlockChecksums struct {
	// Starts are the positions at which a verified range may begin. They ascend from 0, and are at
	// least 16 KiB apart.
	Starts []int64
	// Check verifies data, which begins at one of Starts. It returns the number of bytes verified,
	// which extend to the last of Starts that data reaches, or to the end of the object. Check is
	// called concurrently.
	Check func(at int64, data []byte) (covered int64, err error)
	// Cost is the memory that Starts and Check use, in bytes.
	Cost int64
}

// table is the table of an object, together with what verifies its data. It is immutable.
type table struct {
	*fetch.Table
	hash      fetch.Hash
	checksums BlockChecksums // the block checksums, if the object has them
}

func (c *Cache) newObjectTable(h fetch.Hash, index []int64, size int64) (*table, error) {
	t, err := fetch.NewTable(index, size, c.opts.ChunkSize)
	if err != nil {
		return nil, err
	}
	return &table{Table: t, hash: h}, nil
}

// indexCall is one call of Object.Index, shared by all callers that need its result.
type indexCall struct {
	done  chan struct{}
	table *table // set before done is closed, like err; nil after an error or Close
	err   error  // reads of the object fail with this error
	// ahead lists the ranges to read ahead once the table is known. It is guarded by Cache.mu.
	ahead []aheadRange
}

// cachedTable returns the object's table if it is in memory. The caller holds c.mu.
func (c *Cache) cachedTable(obj *object, size int64) *table {
	if obj.table != nil {
		return obj.table
	}
	if v, ok := c.memory.Get(fetch.ShortHash(obj.hash)); ok {
		if t, ok := v.(*table); ok && t.hash == obj.hash && t.Size == size {
			return t
		}
	}
	return nil
}

// loadTable loads the index of obj in the background. Concurrent callers share one call. The caller
// holds c.mu.
func (c *Cache) loadTable(obj *object, o Object) *indexCall {
	if obj.index != nil {
		return obj.index
	}
	call := &indexCall{done: make(chan struct{})}
	obj.index = call
	c.wg.Go(func() {
		t, err := c.buildTable(obj.hash, o)
		if t != nil {
			c.memory.Set(fetch.ShortHash(t.hash), t, t.Cost()+t.checksums.Cost)
			c.memory.Wait() // the set is asynchronous, and the next read needs the table
		}
		c.mu.Lock()
		call.table = t
		call.err = err
		obj.index = nil
		for _, r := range call.ahead {
			if t != nil && !c.closed {
				c.readAhead(obj, o, t, r)
			}
		}
		c.forgetIfUnused(obj)
		c.mu.Unlock()
		close(call.done)
	})
	return call
}

// buildTable returns the table of o. It returns nil and no error if the cache is being closed.
func (c *Cache) buildTable(h fetch.Hash, o Object) (*table, error) {
	if o.LoadChecksums != nil {
		return c.checksumTable(h, o)
	}
	var index []int64
	var err error
	if o.Index != nil {
		index, err = o.Index(c.ctx)
	}
	if c.ctx.Err() != nil {
		return nil, nil
	}
	if len(index) == 0 && o.Check != nil {
		index = []int64{0} // verification can begin nowhere else
	}
	var t *table
	if err == nil {
		t, err = c.newObjectTable(h, index, o.Size)
	}
	switch {
	case err == nil:
		return t, nil
	case o.Check != nil:
		return nil, fmt.Errorf("load the index of %s: %w", o.Key, err)
	}
	c.log.Warn("no usable index; splitting the object at fixed offsets instead of batch boundaries", "key", o.Key, "err", err)
	return c.newObjectTable(h, nil, o.Size)
}

// checksumTable returns the table of an object with block checksums. It returns nil and no error if
// the cache is being closed.
func (c *Cache) checksumTable(h fetch.Hash, o Object) (*table, error) {
	checksums, err := o.LoadChecksums(c.ctx)
	if c.ctx.Err() != nil {
		return nil, nil
	}
	if err == nil && (len(checksums.Starts) == 0 || checksums.Check == nil) {
		err = errors.New("none were found")
	}
	var t *table
	if err == nil {
		t, err = c.newObjectTable(h, checksums.Starts, o.Size)
	}
	if err != nil {
		return nil, fmt.Errorf("load the block checksums of %s: %w", o.Key, err)
	}
	t.checksums = checksums
	return t, nil
}

// check verifies data, which begins at position at. Data without checksums is accepted.
func (t *table) check(o Object, at int64, data []byte) (covered int64, err error) {
	if t.checksums.Check != nil {
		return t.checksums.Check(at, data)
	}
	if o.Check != nil {
		return o.Check(data)
	}
	return int64(len(data)), nil
}
