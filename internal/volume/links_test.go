package volume

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/metrics/status"
)

// A segment with a second hard link stays local, even if the link was created in the backing
// directory.
func TestEvictionRefusesLinks(t *testing.T) { bubble(t, testEvictionRefusesLinks) }

func testEvictionRefusesLinks(t *testing.T) {
	w := newWorld(t, 3)
	w.do(w.upload("t-0", w.starts[0]))
	w.do(os.Link(filepath.Join(w.path, "t-0", name(w.starts[0])), filepath.Join(w.path, "t-0", "other")))
	w.wantRefused(w.evict("t-0", w.starts[0]), status.ReasonLinked)
}

// A hard link to a remote segment keeps its bytes when the first name is gone, also over
// a restart.
func TestLinkOfRemote(t *testing.T) { bubble(t, testLinkOfRemote) }

func testLinkOfRemote(t *testing.T) {
	w := newWorld(t, 3)
	d := w.dir("t-0")
	start := w.starts[0]
	w.remote(start)
	e, err := w.v.Namespace.Lookup(d, name(start))
	w.do(err)
	e2, err := w.v.Namespace.Link(e.File, d, "backup")
	w.do(err)
	e2.File.Release()
	e.File.Release()
	w.wantContent(d, "backup", w.logs[start])
	w.do(w.delete(d, name(start)))
	w.wantContent(d, "backup", w.logs[start])
	w.collectAll()
	w.reopen()
	w.brokerStarts()
	d = w.dir("t-0")
	w.wantContent(d, "backup", w.logs[start])
	w.do(w.mutate(d, "backup", Mutation{Kind: Write}, overwrite(0, w.logs[start][:4])))
	w.wantContent(d, "backup", w.logs[start])
	w.do(w.v.Namespace.Unlink(d, "backup"))
	w.collectAll()
	if got := w.logObjects(); len(got) != 0 {
		t.Fatalf("objects %v, want none", got)
	}
}

// linkedRemote gives a remote segment a second name.
func linkedRemote(w *world) (Dir, *File) {
	start := w.starts[0]
	w.remote(start)
	w.do(w.link(name(start), "backup"))
	return w.dir("t-0"), w.segment("t-0", start).File
}

// After a crash at any step of a rehydration, both names of a linked segment give its
// bytes.
func TestCrashWhileALinkedSegmentIsRehydrated(t *testing.T) {
	var steps []string
	bubble(t, func(t *testing.T) {
		w := newWorld(t, 3)
		_, f := linkedRemote(w)
		w.step = func(s string) { steps = append(steps, s) }
		w.do(w.v.Transfers.Rehydrate(t.Context(), f))
	})
	for i, step := range steps {
		runInBubble(t, step, func(t *testing.T) {
			w := newWorld(t, 3)
			_, f := linkedRemote(w)
			w.crashAt(i, func() { _ = w.v.Transfers.Rehydrate(t.Context(), f) })
			for range 2 {
				w.reopen()
				d := w.dir("t-0")
				w.wantContent(d, name(w.starts[0]), w.logs[w.starts[0]])
				w.wantContent(d, "backup", w.logs[w.starts[0]])
			}
		})
	}
}

// The name that has the marker next to it is unlinked during a rehydration. The marker must move to
// the other name, or a crash would lose the data.
func TestUnlinkOfTheMarkerLinkWhileRehydrating(t *testing.T) {
	runInBubble(t, "crash", func(t *testing.T) {
		w := newWorld(t, 3)
		d, f := linkedRemote(w)
		w.step = func(s string) {
			switch s {
			case "rehydrate:fill":
				w.do(w.delete(d, name(w.starts[0])))
			case "rehydrate:fsync":
				fd, err := f.open(unix.O_RDWR)
				w.do(err)
				w.do(unix.Ftruncate(fd, 1000)) // as if killed in the middle of the rehydration
				_ = unix.Close(fd)
				panic(crash{s})
			}
		}
		runToCrash(func() { _ = w.v.Transfers.Rehydrate(t.Context(), f) })
		w.reopen()
		w.collectAll()
		w.wantContent(w.dir("t-0"), "backup", w.logs[w.starts[0]])
		if len(w.logObjects()) == 0 {
			t.Error("the only whole copy was deleted from the store")
		}
	})
	runInBubble(t, "write", func(t *testing.T) {
		w := newWorld(t, 3)
		d, _ := linkedRemote(w)
		w.step = func(s string) {
			if s == "rehydrate:fill" {
				w.do(w.delete(d, name(w.starts[0])))
			}
		}
		w.do(w.mutate(d, "backup", Mutation{Kind: Write}, overwrite(0, w.logs[w.starts[0]][:4])))
		w.wantContent(d, "backup", w.logs[w.starts[0]])
	})
}

// A backup with hard links (cp -al) shares the inode, but not the marker. After a restart, the
// marker still belongs to the segment's name.
func TestMarkerStaysWithItsNameOverARestart(t *testing.T) {
	bubble(t, testMarkerStaysWithItsNameOverARestart)
}

func testMarkerStaysWithItsNameOverARestart(t *testing.T) {
	w := newWorld(t, 3)
	start := w.starts[0]
	w.do(w.upload("t-0", start))
	for i := range 8 { // whatever the order of the scan
		dir := fmt.Sprintf("backup%d", i)
		w.mkdir(dir)
		w.do(os.Link(filepath.Join(w.path, "t-0", name(start)), filepath.Join(w.path, dir, name(start))))
	}
	w.reopen()
	d := w.dir("t-0")
	w.do(w.mutate(d, name(start), Mutation{Kind: Write}, overwrite(0, w.logs[start][:4])))
	w.do(w.delete(d, name(start)))
	w.collectAll()
	if got := w.logObjects(); len(got) != 0 {
		t.Errorf("objects leak: %v", got)
	}
}

// The names of segments are replaced and moved during their rehydration. The marker stays with its
// file whichever name it is next to, even across a crash.
func TestMarkersOfRehydratingSegments(t *testing.T) {
	// while runs do once the rehydrations of both segments have written all data, and then closes
	// the volume.
	while := func(t *testing.T, w *world, do func(d Dir)) {
		t.Helper()
		depth := 0
		w.step = func(s string) {
			if s != "rehydrate:fill:done" {
				return
			}
			depth++
			if depth == 1 {
				w.do(w.v.Transfers.Rehydrate(t.Context(), w.segment("t-0", w.starts[1]).File))
				return
			}
			w.step = nil
			do(w.dir("t-0"))
			panic(crash{s})
		}
		if !runToCrash(func() { _ = w.v.Transfers.Rehydrate(t.Context(), w.segment("t-0", w.starts[0]).File) }) {
			t.Fatal("not reached")
		}
		// make the data incomplete
		w.do(os.Truncate(filepath.Join(w.path, "t-0", backing.RemoteName(second(w))), 100))
		w.reopen()
		w.brokerStarts()
		w.collectAll()
		if got, want := w.logObjects(), w.liveObjects(); !slices.Equal(got, want) {
			t.Errorf("the store has %v, named are %v", got, want)
		}
	}
	prepare := func(t *testing.T) *world {
		w := newWorld(t, 4)
		w.remote(w.starts[0])
		w.remote(w.starts[1])
		return w
	}
	runInBubble(t, "one over the other", func(t *testing.T) {
		w := prepare(t)
		while(t, w, func(d Dir) { w.do(w.renameInSwap(d, first(w), second(w))) })
		w.wantContent(w.dir("t-0"), second(w), w.logs[w.starts[0]])
	})
	runInBubble(t, "over one of two names", func(t *testing.T) {
		w := prepare(t)
		w.do(w.link(first(w), "backup"))
		w.write("t-0/swap", swapped)
		while(t, w, func(d Dir) { w.do(w.v.Namespace.Rename(d, "swap", d, first(w), 0)) })
		w.wantContent(w.dir("t-0"), "backup", w.logs[w.starts[0]])
		w.wantContent(w.dir("t-0"), first(w), swapped)
	})
	runInBubble(t, "the other name moves", func(t *testing.T) {
		w := prepare(t)
		w.do(w.link(first(w), "backup"))
		while(t, w, func(d Dir) { w.do(w.v.Namespace.Rename(d, "backup", d, "moved", 0)) })
		w.wantContent(w.dir("t-0"), "moved", w.logs[w.starts[0]])
		w.wantContent(w.dir("t-0"), first(w), w.logs[w.starts[0]])
		if got := len(w.v.Deletions.Pending()); got != 0 {
			t.Errorf("%d tombstones of a segment that is needed", got)
		}
	})
}

// Renaming a segment's second name during its rehydration leaves no stray .uploaded file.
func TestRenameOfTheOtherNameWhileRehydrating(t *testing.T) {
	bubble(t, testRenameOfTheOtherNameWhileRehydrating)
}

func testRenameOfTheOtherNameWhileRehydrating(t *testing.T) {
	w := newWorld(t, 3)
	d, f := linkedRemote(w)
	w.step = func(s string) {
		if s == "rehydrate:fill:done" {
			w.do(w.v.Namespace.Rename(d, "backup", d, "moved", 0))
		}
	}
	w.do(w.v.Transfers.Rehydrate(t.Context(), f))
	for _, n := range w.listBacking("t-0") {
		if vis, ok := backing.VisibleOfUploaded(n); ok && vis != first(w) {
			t.Errorf("a second record: %s", n)
		}
	}
}

// Recovery works whichever name of the segment the scan finds first.
func TestCrashWhileALinkedSegmentIsEmptied(t *testing.T) {
	emptied := func(w *world) error { return w.mutate(w.dir("t-0"), first(w), Mutation{Kind: Truncate}, truncate(0)) }
	prepare := func(t *testing.T, order int) *world {
		w := newWorld(t, 3)
		_, f := linkedRemote(w)
		if order > 0 {
			slices.Reverse(f.links)
		}
		return w
	}
	for order := range 2 {
		var steps []string
		bubble(t, func(t *testing.T) {
			w := prepare(t, order)
			w.step = func(s string) { steps = append(steps, s) }
			w.do(emptied(w))
		})
		for i, step := range steps {
			runInBubble(t, fmt.Sprint(order, " ", i, " ", step), func(t *testing.T) {
				w := prepare(t, order)
				w.crashAt(i, func() { _ = emptied(w) })
				for range 2 {
					w.reopen()
					d := w.dir("t-0")
					log, err := w.content(d, first(w))
					w.do(err)
					if len(log) > 0 {
						w.wantContent(d, first(w), w.logs[w.starts[0]])
					}
					w.wantContent(d, "backup", log)
				}
				w.collectAll()
				if got, want := w.logObjects(), w.liveObjects(); !slices.Equal(got, want) {
					t.Errorf("the store has %v, named are %v", got, want)
				}
			})
		}
	}
}
