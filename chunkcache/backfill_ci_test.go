//go:build ci

package chunkcache

import (
	"fmt"
	"testing"
)

// A backfill uses space that no other reader needs and does not displace other readers' data, even
// after a restart.
func TestBackfill(t *testing.T) {
	runInBubble(t, "leaves what others read", func(t *testing.T) {
		f, warm, data, old, oldData := backfill(t)
		f.scan(old, oldData)
		gets := f.store.reset()
		if again, is := twice(gets); is {
			t.Errorf("%+v was fetched again", again)
		}
		if most := 12*16 + 2; len(gets) > most {
			t.Errorf("%d GETs, at most %d: %v", len(gets), most, gets)
		}
		for i, o := range warm {
			f.read(o, data[i], 0, o.Size)
		}
		if gets := f.store.reset(); len(gets) > 0 {
			t.Errorf("%d GETs for what was there: %+v", len(gets), gets)
		}
		f.consistent()
	})
	runInBubble(t, "has the cache when no other reader needs it", func(t *testing.T) {
		f := newFixture(t, func(o *Options) { o.Size, o.ChunkSize = 8<<20, 64<<10 })
		o, data := f.store.object("old", 6<<20, 3000)
		o.Cold = always
		f.scan(o, data)
		f.store.reset()
		f.scan(o, data)
		if gets := f.store.reset(); len(gets) > 0 {
			t.Errorf("%d GETs for what fits", len(gets))
		}
		f.consistent()
	})
	runInBubble(t, "yields to later readers", func(t *testing.T) {
		f := newFixture(t, func(o *Options) { o.Size, o.ChunkSize = 8<<20, 64<<10 })
		old, oldData := f.store.object("old", 12<<20, 3000)
		old.Cold = always
		f.scan(old, oldData) // uses the whole cache
		var warm []Object
		var data [][]byte
		for i := range 10 {
			o, d := f.store.object(fmt.Sprint("k", i), 512<<10, 3000)
			f.scan(o, d)
			f.read(old, oldData, int64(i)<<20, 300_000) // the backfill continues
			f.waitForBackground()
			warm, data = append(warm, o), append(data, d)
		}
		f.store.reset()
		for i, o := range warm {
			f.read(o, data[i], 0, o.Size)
		}
		if gets := f.store.reset(); len(gets) > 0 {
			t.Errorf("%d GETs for what was read since: %+v", len(gets), gets)
		}
		f.consistent()
	})
	runInBubble(t, "what others want stays", func(t *testing.T) {
		f, _, _, old, oldData := backfill(t)
		first, firstData := f.store.object("first", 300<<10, 3000)
		first.Cold = always
		f.read(first, firstData, 0, first.Size)
		f.waitForBackground()
		first.Cold = nil
		f.Cache.mu.Lock()
		for _, e := range f.byKey["first"].extents {
			e.Accessed -= int64(coldResultTTL) + 1
		}
		f.Cache.mu.Unlock()
		f.read(first, firstData, 0, first.Size)
		f.scan(old, oldData)
		f.store.reset()
		f.read(first, firstData, 0, first.Size)
		if gets := f.store.reset(); len(gets) > 0 {
			t.Errorf("%d GETs for what has become warm", len(gets))
		}
		f.consistent()
	})
	runInBubble(t, "is remembered over a restart", func(t *testing.T) {
		f, warm, data, old, oldData := backfill(t)
		f.read(old, oldData, 0, 400<<10)
		f.waitForBackground()
		f.restart()
		f.waitForBackground()
		f.read(old, oldData, 6<<20, 100_000) // the others are older than what was read before
		f.scan(old, oldData)
		f.store.reset()
		for i, o := range warm[1:] {
			f.read(o, data[i+1], 0, o.Size)
		}
		if gets := f.store.reset(); len(gets) > 0 {
			t.Errorf("%d GETs for what was there", len(gets))
		}
	})
	runInBubble(t, "is called only where it matters", func(t *testing.T) {
		f := newFixture(t, nil)
		o, data := f.store.object("k", 100<<10, 3000)
		f.read(o, data, 0, o.Size)
		f.waitForBackground()
		o.Cold = func() bool { t.Error("Cold was called"); return true }
		f.read(o, data, 0, o.Size)
	})
}
