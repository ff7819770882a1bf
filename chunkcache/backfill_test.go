package chunkcache

import (
	"fmt"
	"testing"
	"time"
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
					time.Sleep(time.Millisecond) // waitForBackground would wait until the scan has timed out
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
