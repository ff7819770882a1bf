package chunkcache

import "testing"

// scanHits reads a whole object at a pace that the read-ahead keeps up with, and returns the bytes
// that count as hits.
func (f *fixture) scanHits(t *testing.T, o Object, data []byte) int64 {
	t.Helper()
	before := f.Stats()
	for off := int64(0); off < o.Size; off += 64 << 10 {
		f.read(o, data, off, min(64<<10, o.Size-off))
		f.waitForBackground()
	}
	after := f.Stats()
	if read := after.ReadBytes - before.ReadBytes; read != o.Size || after.Hits == before.Hits {
		t.Errorf("a scan of %d bytes changes %+v to %+v", o.Size, before, after)
	}
	return after.HitBytes - before.HitBytes
}

func TestHitBytes(t *testing.T) { bubble(t, testHitBytes) }

func testHitBytes(t *testing.T) {
	f := newFixture(t, nil)
	o, data := f.store.object("k", 3<<20, 3000)
	if hits := f.scanHits(t, o, data); hits != 0 {
		t.Errorf("a cold scan has %d bytes of hits", hits)
	}
	if hits := f.scanHits(t, o, data); hits != o.Size {
		t.Errorf("a second scan has %d bytes of hits, want %d", hits, o.Size)
	}
	f.restart()
	if hits := f.scanHits(t, o, data); hits != o.Size {
		t.Errorf("a scan after a restart has %d bytes of hits, want %d", hits, o.Size)
	}
	o, data = f.store.object("warmed", 3<<20, 3000)
	if _, err := f.Warm(t.Context(), []PrefetchTarget{{Object: o}}, func(int64) {}); err != nil {
		t.Fatal(err)
	}
	if hits := f.scanHits(t, o, data); hits != o.Size {
		t.Errorf("a scan after Warm has %d bytes of hits, want %d", hits, o.Size)
	}
}
