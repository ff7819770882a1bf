package volume

import (
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/marker"
)

// Only remote segments count towards a backfill.
func TestBackfill(t *testing.T) { bubble(t, testBackfill) }

func testBackfill(t *testing.T) {
	w := newWorld(t, 5)
	dir := w.dir("t-0").Handle
	for _, start := range w.starts[:3] {
		w.do(w.upload("t-0", start))
		w.do(w.evict("t-0", start))
	}
	second, third := int64(len(w.logs[w.starts[1]])), int64(len(w.logs[w.starts[2]]))
	for _, tc := range []struct {
		start uint64
		bytes int64
		want  bool
	}{
		{w.starts[0], second + third, false},
		{w.starts[0], second + third - 1, true},
		{w.starts[0], 0, true},
		{w.starts[1], third, false},
		{w.starts[1], third - 1, true},
		{w.starts[2], 0, false},
		{w.starts[4], 0, false},
		{w.starts[4] + 1000, 0, false},
	} {
		if got := w.v.Table.partitionByDir(dir).hasRemoteAfter(tc.start, tc.bytes); got != tc.want {
			t.Errorf("%d bytes behind %d: %v", tc.bytes, tc.start, got)
		}
	}
	f := w.segment("t-0", w.starts[2]).File
	f.mu.Lock()
	if w.v.Table.partitionByDir(dir).hasRemoteAfter(w.starts[0], second) {
		t.Error("a segment that is being changed was waited for, or counts")
	}
	f.mu.Unlock()
	if w.v.Table.partitionByDir(w.dir(".").Handle).hasRemoteAfter(0, 0) {
		t.Error("a directory without segments")
	}
}

// Read-ahead continues into the next segment if that segment is remote.
func TestNextSegment(t *testing.T) { bubble(t, testNextSegment) }

func testNextSegment(t *testing.T) {
	w := newWorld(t, 3)
	for _, start := range w.starts[:2] {
		w.do(w.upload("t-0", start))
		w.do(w.evict("t-0", start))
	}
	next := func(i int) (string, int64) {
		r := remoteObject{f: w.segment("t-0", w.starts[i]).File}
		at, named := r.f.primaryLink()
		r.segment = readerFile{r.f}.segment(marker.Marker{Start: w.starts[i]}, at, named)
		o, ok := r.nextObject()
		if ok != (o.Key != "") {
			t.Errorf("%+v, %v", o, ok)
		}
		return o.Key, o.Size
	}
	key, size := next(0)
	if want, err := w.v.registry.Key(w.segment("t-0", w.starts[1]).Record, bucket.LogSuffix); key != want || err != nil || size != int64(len(w.logs[w.starts[1]])) {
		t.Errorf("%s of %d bytes follows, want %s", key, size, want)
	}
	for i := range w.starts[1:] {
		if key, _ := next(i + 1); key != "" {
			t.Errorf("%s follows segment %d", key, i+1)
		}
	}
}
