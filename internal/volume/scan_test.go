package volume

import (
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/testutil/tiertest"
)

// The scan reads only names and markers. It makes no request to the store, and creates no File for
// sidecar files.
func TestOpenOverManyRemoteSegments(t *testing.T) {
	root := t.TempDir()
	if err := tiertest.Generate(root, tiertest.Plan{Prefix: "p", Partitions: 3, Segments: 50}); err != nil {
		t.Fatal(err)
	}
	fd, err := unix.Open(root, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	store := sim.New(sim.Options{})
	v, err := Open(t.Context(), Options{Root: fd, Store: bucket.Plain(store), Prefix: "p"})
	if err != nil {
		t.Fatal(err)
	}
	defer v.Close()
	if n := len(v.Table.Partitions()); n != 3 {
		t.Errorf("%d partitions", n)
	}
	for _, p := range v.Table.Partitions() {
		segs := p.Segments()
		if len(segs) != 51 || p.Reason() != "" {
			t.Fatalf("%s: %d segments, %s", p.Path(), len(segs), p.Reason())
		}
		for _, s := range segs[:50] {
			use, err := s.File.Usage()
			if s.State != Remote || s.Record.Start != s.Start || err != nil || use.Size != tiertest.SegmentSize {
				t.Errorf("%s %s: %v, %+v, %v", p.Path(), s.Name(), s.State, use, err)
			}
		}
		if last := segs[50]; last.State != Local || !last.Active {
			t.Errorf("%s: the last one is %v", p.Path(), last.State)
		}
	}
	if n := v.Table.files.Len(); n != 3*51 {
		t.Errorf("the segment table has %d files", n)
	}
	for _, op := range []string{"get", "head", "list", "put", "delete"} {
		if n := store.Count(op); n != 0 {
			t.Errorf("%d requests %s", n, op)
		}
	}
}

// An unused remote segment takes little memory, because a volume may have a million of them.
func TestRemoteSegmentsTakeLittleMemory(t *testing.T) {
	const segments = 2000
	heap := func() uint64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	before := heap()
	_, v := openGenerated(t, tiertest.Plan{Prefix: "p", Partitions: 1, Segments: segments}, Options{})
	if each := (int64(heap()) - int64(before)) / segments; each > 550 {
		t.Errorf("each takes %d bytes", each)
	} else {
		t.Logf("each takes %d bytes", each)
	}
	runtime.KeepAlive(v)
}
