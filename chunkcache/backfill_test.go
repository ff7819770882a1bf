package chunkcache

import (
	"fmt"
	"testing"
)

func always() bool { return true }

// backfill returns a full cache of 8 MiB, the objects that were read into it, and an object of 12
// MiB for a cold reader to scan.
func backfill(t *testing.T) (f *fixture, warm []Object, data [][]byte, old Object, oldData []byte) {
	f = newFixture(t, func(o *Options) { o.Size, o.ChunkSize = 8<<20, 64<<10 })
	for i := range 10 { // together with the cold share, below the low watermark
		o, d := f.store.object(fmt.Sprint("k", i), 512<<10, 3000)
		f.read(o, d, 0, o.Size)
		f.waitForBackground()
		warm, data = append(warm, o), append(data, d)
	}
	old, oldData = f.store.object("old", 12<<20, 3000)
	old.Cold = always
	f.store.reset()
	return f, warm, data, old, oldData
}

func (f *fixture) scan(o Object, data []byte) {
	f.t.Helper()
	for off := int64(0); off < o.Size; off += 50_000 {
		f.read(o, data, off, min(50_000, o.Size-off))
		f.waitForBackground() // the disk keeps up
	}
}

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
	runInBubble(t, "has the cache when nobody else wants it", func(t *testing.T) {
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
	runInBubble(t, "gives way to those who come later", func(t *testing.T) {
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
			e.accessed -= int64(coldResultTTL) + 1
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
	runInBubble(t, "is asked for only where it matters", func(t *testing.T) {
		f := newFixture(t, nil)
		o, data := f.store.object("k", 100<<10, 3000)
		f.read(o, data, 0, o.Size)
		f.waitForBackground()
		o.Cold = func() bool { t.Error("asked"); return true }
		f.read(o, data, 0, o.Size)
	})
}

// Many cold readers take turns. If there is space for a chunk or two for each, nothing is fetched
// twice. If there are too many, only the requested ranges are fetched. In either case, other
// readers keep three quarters of the cache.
func TestManyBackfills(t *testing.T) {
	for readers, chunk := range map[int]int64{12: 64 << 10, 30: 256 << 10} {
		runInBubble(t, fmt.Sprint(readers), func(t *testing.T) {
			f, warm, data, _, _ := backfill(t)
			f.opts.ChunkSize = chunk
			var olds []Object
			var oldData [][]byte
			for i := range readers {
				o, d := f.store.object(fmt.Sprint("old", i), 300<<10, 3000)
				o.Cold = always
				olds, oldData = append(olds, o), append(oldData, d)
			}
			for off := int64(0); off < 300<<10; off += 50_000 {
				for i, o := range olds {
					f.read(o, oldData[i], off, min(50_000, o.Size-off))
					f.waitForBackground()
				}
			}
			gets := f.store.reset()
			if again, is := twice(gets); is {
				t.Errorf("%+v was fetched again", again)
			}
			var fetched int64
			for _, g := range gets {
				fetched += g.n
			}
			if most := int64(readers) * (300<<10 + 8*3000); fetched > most {
				t.Errorf("%d bytes were fetched, at most %d", fetched, most)
			}
			for i, o := range warm[5:] { // the most recently used objects
				f.read(o, data[5+i], 0, o.Size)
			}
			if gets := f.store.reset(); len(gets) > 0 {
				t.Errorf("%d GETs for what was there: %+v", len(gets), gets)
			}
			f.consistent()
		})
	}
}
