package chunkcache

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// For about an hour, Stats reports the bytes that were fetched again for lack of space, and the
// budget that would have been enough.
func TestThrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, func(o *Options) { o.Size, o.ChunkSize, o.ReadaheadMax = 2<<20, 64<<10, 0 })
		var objects []Object
		var data [][]byte
		for i := range 8 {
			o, d := f.store.object(fmt.Sprint("k", i), 500<<10, 3000)
			objects, data = append(objects, o), append(data, d)
		}
		around := func(n int) {
			for i := range n {
				f.read(objects[i], data[i], 0, objects[i].Size)
				f.waitForBackground()
			}
		}
		around(8)
		if st := f.Stats(); st.RefetchedBytes != 0 || st.WantedBytes != 0 {
			t.Errorf("nothing was fetched again: %+v", st)
		}
		around(8)
		st := f.Stats()
		if all := int64(8 * 500 << 10); st.RefetchedBytes < all*9/10 || st.RefetchedBytes > all+8*3000 {
			t.Errorf("%d bytes were fetched again", st.RefetchedBytes)
		}
		// 4 MB were read in rotation, so Wanted is that plus a margin for extent boundaries.
		if st.WantedBytes < 8*500<<10 || st.WantedBytes > 11*500<<10 {
			t.Errorf("%d bytes would have been enough", st.WantedBytes)
		}
		time.Sleep(thrashTime + time.Second)
		if st := f.Stats(); st.RefetchedBytes != 0 || st.WantedBytes != 0 {
			t.Errorf("an hour later: %+v", st)
		}
		around(8) // data that was dropped long ago does not count
		if st := f.Stats(); st.RefetchedBytes > 3<<20 {
			t.Errorf("%d bytes were fetched again", st.RefetchedBytes)
		}
	})
}

// The advice applies to the size at which the data was fetched again, so a new size discards it.
func TestResizeForgetsThrash(t *testing.T) { bubble(t, testResizeForgetsThrash) }

func testResizeForgetsThrash(t *testing.T) {
	f := newFixture(t, func(o *Options) { o.Size, o.ChunkSize, o.ReadaheadMax = 2<<20, 64<<10, 0 })
	o, data := f.store.object("k", 4<<20, 3000)
	for off := int64(0); off < 8<<20; off += 256 << 10 {
		f.read(o, data, off%(4<<20), 250<<10)
		f.waitForBackground()
	}
	limits := Limits{Size: f.opts.Size, SizePercent: f.opts.SizePercent, MaxObjects: f.opts.MaxObjects, Concurrency: 5}
	f.SetLimits(limits)
	if f.Stats().WantedBytes == 0 {
		t.Errorf("with the same size: %+v", f.Stats())
	}
	limits.Size *= 8
	f.SetLimits(limits)
	if st := f.Stats(); st.RefetchedBytes != 0 || st.WantedBytes != 0 {
		t.Errorf("with a larger size: %+v", st)
	}
}

// No size of the cache would have kept what an operator has dropped.
func TestPurgeIsNoThrash(t *testing.T) {
	for name, keys := range map[string][]string{"all": nil, "one object": {"k"}} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				f := newFixture(t, func(o *Options) { o.Size, o.ChunkSize, o.ReadaheadMax = 2<<20, 64<<10, 0 })
				o, data := f.store.object("k", 4<<20, 3000)
				for range 3 {
					for off := int64(0); off < 4<<20; off += 256 << 10 {
						f.read(o, data, off, 250<<10)
						f.waitForBackground()
					}
					if st := f.Stats(); st.RefetchedBytes > 512<<10 {
						t.Fatalf("%d bytes count as fetched again, and %d as wanted", st.RefetchedBytes, st.WantedBytes)
					}
					_, err := f.Purge(t.Context(), keys, keys == nil)
					if err != nil {
						t.Fatal(err)
					}
				}
			})
		})
	}
}

// Data that is dropped several times needs its space only once.
func TestWantedCountsDataOnce(t *testing.T) { bubble(t, testWantedCountsDataOnce) }

func testWantedCountsDataOnce(t *testing.T) {
	const size = 4 << 20
	f := newFixture(t, func(o *Options) { o.Size, o.ChunkSize, o.ReadaheadMax = 2<<20, 64<<10, 0 })
	o, data := f.store.object("k", size, 3000)
	read := func(from, to int64) {
		for off := from; off < to; off += 256 << 10 {
			f.read(o, data, off, 250<<10)
			f.waitForBackground()
		}
	}

	read(0, size)
	for range 4 {
		read(256<<10, size)
	}
	read(0, 256<<10)

	if wanted := f.Stats().WantedBytes; wanted < size || wanted > size*5/4 {
		t.Errorf("%d bytes are wanted for %d bytes of data", wanted, size)
	}
}
