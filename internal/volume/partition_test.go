package volume

import (
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/volume/history"
	"github.com/tierfs/tierfs/metrics/status"
)

// One file of Kafka's cleaner ends the tiering of a partition, also after that file is
// gone and the volume is reopened.
func TestCompactionDisqualifies(t *testing.T) { bubble(t, testCompactionDisqualifies) }

func testCompactionDisqualifies(t *testing.T) {
	w := newWorld(t, 3)
	d := w.dir("t-0")
	fd, e, err := w.v.Namespace.Create(d, name(0)+".cleaned", unix.O_RDWR, 0o644)
	w.do(err)
	_ = unix.Close(fd)
	e.File.Release()
	if w.partition("t-0").Reason() == "" {
		t.Fatal("still tiered")
	}
	w.reopen()
	w.do(w.v.Namespace.Unlink(w.dir("t-0"), name(0)+".cleaned"))
	w.reopen()
	if w.partition("t-0").Reason() == "" {
		t.Fatal("tiered again after a restart")
	}
}

// A volume over Kafka's files reports Kafka's layout.
func TestRules(t *testing.T) { bubble(t, testRules) }

func testRules(t *testing.T) {
	w := newWorld(t, 1)
	if got := w.v.Table.Broker().Kind(); got != layout.Kafka {
		t.Fatalf("layout %s", got)
	}
}

// A partition that is found to be compacted while its first upload generates its incarnation is
// never tiered.
func TestCompactionDuringTheFirstUpload(t *testing.T) { bubble(t, testCompactionDuringTheFirstUpload) }

func testCompactionDuringTheFirstUpload(t *testing.T) {
	w := newWorld(t, 3)
	d := w.dir("t-0")
	w.step = func(s string) {
		if s == "mint:registry:done" {
			fd, e, err := w.v.Namespace.Create(d, name(0)+".cleaned", unix.O_RDWR, 0o644)
			w.do(err)
			_ = unix.Close(fd)
			e.File.Release()
		}
	}
	_ = w.upload("t-0", w.starts[0])
	if w.partition("t-0").Reason() == "" {
		t.Error("a compacted partition is still tiered")
	}
	w.do(w.v.Namespace.Unlink(d, name(0)+".cleaned"))
	w.reopen()
	if w.partition("t-0").Reason() == "" {
		t.Error("and after a restart")
	}
}

// A partition whose empty directory is replaced by a rename leaves both the segment table and
// the registry.
func TestRenameOverAnEmptyPartition(t *testing.T) { bubble(t, testRenameOverAnEmptyPartition) }

func testRenameOverAnEmptyPartition(t *testing.T) {
	w := newWorld(t, 3)
	root := w.dir(".")
	w.do(w.upload("t-0", w.starts[0]))
	w.empty("t-0")
	w.mkdir("t-1")
	fd, e, err := w.v.Namespace.Create(w.dir("t-1"), name(0), unix.O_RDWR, 0o644)
	w.do(err)
	_ = unix.Close(fd)
	e.File.Release()
	w.do(w.v.Namespace.Rename(root, "t-1", root, "t-0", 0))
	n := 0
	for _, p := range w.v.Table.Partitions() {
		if p.Path() == "t-0" {
			n++
		}
	}
	if n != 1 {
		t.Errorf("%d partitions have the path t-0", n)
	}
	w.collectAll()
	if left := w.listBacking(".tierfs/partitions"); len(left) != 0 {
		t.Errorf("registry entries are left: %v", left)
	}
}

// A scan extends the uploaded prefix, and a segment in it that becomes local shortens it.
func TestFloor(t *testing.T) { bubble(t, testFloor) }

func testFloor(t *testing.T) {
	w := newWorld(t, 6)
	p, d := w.partition("t-0"), w.dir("t-0")
	bounds, err := w.v.Table.Bounds()
	w.do(err)
	want := func(i int, want layout.Reason) {
		t.Helper()
		if got := p.Evictable(w.starts[i], bounds); got != want {
			t.Errorf("segment %d: %q, want %q", i, got, want)
		}
	}
	discard := func(i int) { w.do(w.v.Transfers.DiscardUpload(w.segment("t-0", w.starts[i]).File)) }
	for i := range 5 {
		if i != 2 {
			w.do(w.upload("t-0", w.starts[i]))
		}
	}
	want(1, "")
	want(2, status.ReasonNotYet)
	want(4, status.ReasonFloor)
	w.do(w.upload("t-0", w.starts[2]))
	want(4, "")
	if p.segments.prefixes[uploadedPrefix] != 4 {
		t.Errorf("the floor is at %d", p.segments.prefixes[uploadedPrefix])
	}
	w.do(w.mutate(d, name(w.starts[1]), Mutation{Kind: Write}, overwrite(20, []byte("changed"))))
	want(4, "") // a damaged segment does not hold the later ones back
	w.do(w.mutate(d, name(w.starts[1]), Mutation{Kind: Write}, overwrite(0, w.logs[w.starts[1]])))
	discard(1)
	want(0, "")
	want(1, status.ReasonNotYet)
	want(4, status.ReasonFloor)
	w.do(w.upload("t-0", w.starts[1]))
	want(4, "")
	w.do(w.delete(d, name(w.starts[0])))
	want(4, "")
	w.do(w.v.Namespace.Rename(d, name(w.starts[2]), d, name(w.starts[2])+history.DeletedSuffix, 0))
	w.write("t-0/y", w.logs[w.starts[2]])
	w.do(w.v.Namespace.Rename(d, "y", d, name(w.starts[2]), 0))
	want(4, status.ReasonFloor)
	w.do(w.upload("t-0", w.starts[2]))
	want(4, "")

	w.step = func(s string) { // the segment becomes local during a scan
		if s == "leave:tombstone" {
			want(4, "")
		}
	}
	version := p.segments.version
	discard(3)
	w.step = nil
	p.extendPrefix(uploadedPrefix, 5, version) // the result of a scan that began before the change
	want(4, status.ReasonFloor)
}

// The searches for segments to upload or evict skip the finished ones, and notice when one of those
// changes.
func TestMarks(t *testing.T) { bubble(t, testMarks) }

func testMarks(t *testing.T) {
	w := newWorld(t, 6)
	p, d := w.partition("t-0"), w.dir("t-0")
	want := func(what string, uploaded, remote int) {
		t.Helper()
		for range 2 { // the second search uses the prefix from the first
			for _, c := range []struct {
				name string
				mark int
				segs []Segment
				want int
			}{{"held", uploadedPrefix, p.NotUploaded(), uploaded}, {"remote", remotePrefix, p.NotRemote(), remote}} {
				if p.segments.prefixes[c.mark] != c.want || len(c.segs) != 6-c.want {
					t.Fatalf("%s: the mark of %s segments is at %d, and %d are listed; want %d", what, c.name, p.segments.prefixes[c.mark], len(c.segs), c.want)
				}
				if all := p.Segments(); !slices.Equal(c.segs, all[c.want:]) {
					t.Fatalf("%s: not the last segments: %v", what, c.segs)
				}
			}
		}
	}
	want("new", 0, 0)
	for i := range 4 {
		w.do(w.upload("t-0", w.starts[i]))
	}
	want("uploaded", 4, 0)
	for i := range 3 {
		w.do(w.evict("t-0", w.starts[i]))
	}
	want("evicted", 4, 3)
	w.do(w.v.Transfers.Rehydrate(t.Context(), p.Segments()[1].File))
	want("one is back", 4, 1)
	w.do(w.evict("t-0", w.starts[1]))
	want("and gone again", 4, 3)
	w.do(w.mutate(d, name(w.starts[2]), Mutation{Kind: Write}, overwrite(0, w.logs[w.starts[2]][:4])))
	want("one is written", 4, 2)
	w.do(w.v.Transfers.DiscardUpload(p.Segments()[2].File))
	want("and loses its object", 2, 2)
	w.do(w.upload("t-0", w.starts[2]))
	want("and uploaded again", 4, 2)
}
