package volume

import (
	"testing"
	"time"
)

// On a disk that a copy has filled, only writes to the copy's segments wait. They no longer wait
// once the broker has given the copy the partition's name.
func TestOnlyMovingWritesWait(t *testing.T) { bubble(t, testOnlyMovingWritesWait) }

func testOnlyMovingWritesWait(t *testing.T) {
	w := newWorld(t, 1)
	w.mkdir("m-0.0123456789abcdef0123456789abcdef-future")
	next := uint64(0)
	w.addSegment("m-0.0123456789abcdef0123456789abcdef-future", &next)
	w.reopen()
	copies := w.partition("m-0.0123456789abcdef0123456789abcdef-future").Segments()
	others := w.segment("t-0", 0)
	waits := func(f *File) time.Duration {
		w.v.Table.moveThrottle = moveThrottle{measured: time.Now().Add(time.Hour), local: 1 << 60}
		began := time.Now()
		f.Pace(t.Context())
		return time.Since(began)
	}
	if got := waits(copies[0].File); got <= 0 || got > maxMoveDelay {
		t.Errorf("a write of the copy waits %v", got)
	}
	if got := waits(others.File); got != 0 {
		t.Errorf("a write of another partition waits %v", got)
	}
	root := w.dir(".")
	w.do(w.v.Namespace.Rename(root, "m-0.0123456789abcdef0123456789abcdef-future", root, "m-0", 0))
	if got := waits(copies[0].File); got != 0 {
		t.Errorf("a write waits %v after the move", got)
	}
}
