package volume

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
)

// Markers and the partition's state file cannot be looked up, created or removed by name. A remote
// segment is listed as N.log.
func TestHidden(t *testing.T) { bubble(t, testHidden) }

func testHidden(t *testing.T) {
	w := newWorld(t, 3)
	d := w.dir("t-0")
	w.remote(w.starts[0])
	w.do(w.upload("t-0", w.starts[1]))
	for _, n := range []string{segment.FormatBaseOffset(w.starts[0]) + ".remote", segment.FormatBaseOffset(w.starts[1]) + ".uploaded", ".tierfs-partition"} {
		if _, err := w.v.Namespace.Lookup(d, n); err != unix.ENOENT {
			t.Errorf("lookup of %s: %v", n, err)
		}
		if err := w.v.Namespace.Unlink(d, n); err != unix.ENOENT {
			t.Errorf("unlink of %s: %v", n, err)
		}
		if _, _, err := w.v.Namespace.Create(d, n, unix.O_RDWR, 0o644); err != unix.EPERM {
			t.Errorf("create of %s: %v", n, err)
		}
		if err := w.v.Namespace.Rename(d, name(w.starts[2]), d, n, 0); err != unix.EPERM {
			t.Errorf("rename to %s: %v", n, err)
		}
	}
	list, err := w.v.Namespace.List(d)
	w.do(err)
	var names []string
	for _, e := range list {
		names = append(names, e.Name)
	}
	slices.Sort(names)
	var want []string
	for _, s := range w.starts {
		want = append(want, segment.FormatBaseOffset(s)+".index", name(s))
	}
	if !slices.Equal(names, want) {
		t.Errorf("listing %v, want %v", names, want)
	}
}

// A lookup that races with a rename must not leave the old name in the file's links. The object
// could then never be deleted, and a write would use the old name.
func TestLookupOvertakenByARename(t *testing.T) {
	overtaken := func(t *testing.T) (w *world, d Dir, gone string) {
		w = newRealTimeWorld(t, 3, "the lookup blocks on a mutex, which stops the clock of a bubble")
		d = w.dir("t-0")
		old := name(w.starts[0])
		w.remote(w.starts[0])
		done := make(chan struct{})
		w.step = func(s string) {
			if s != "rename:name" {
				return
			}
			go func() {
				defer close(done)
				if e, err := w.v.Namespace.Lookup(d, old); err == nil {
					e.File.Release()
				}
			}()
			time.Sleep(20 * time.Millisecond) // let it reach the file's lock, which cannot be observed
		}
		w.do(w.v.Namespace.Rename(d, old, d, old+".deleted", 0))
		<-done
		w.step = nil
		return w, d, old + ".deleted"
	}
	t.Run("the object goes", func(t *testing.T) {
		w, d, gone := overtaken(t)
		w.do(w.v.Namespace.Unlink(d, gone))
		w.collectAll()
		if got := w.logObjects(); len(got) != 0 {
			t.Errorf("objects leak: %v", got)
		}
	})
	t.Run("a write", func(t *testing.T) {
		w, d, gone := overtaken(t)
		w.do(w.mutate(d, gone, Mutation{Kind: Write}, overwrite(0, w.logs[w.starts[0]][:4])))
		w.wantContent(d, gone, w.logs[w.starts[0]])
	})
}

// A name that is too long for a marker's suffix is still valid. Kafka's topic names may have 249
// characters.
func TestLongNames(t *testing.T) { bubble(t, testLongNames) }

func testLongNames(t *testing.T) {
	w := newWorld(t, 1)
	for _, n := range []int{248, 249, 255} {
		if _, err := w.v.Namespace.Lookup(w.dir("."), strings.Repeat("a", n)); !isNotExist(err) {
			t.Errorf("lookup of a missing name of %d bytes: %v", n, err)
		}
	}
	if _, err := w.v.Namespace.Lookup(w.dir("."), strings.Repeat("a", 256)); !errors.Is(err, unix.ENAMETOOLONG) {
		t.Errorf("lookup of a name of 256 bytes: %v", err)
	}
}

// A directory is never a marker, and is visible under its own name.
func TestDirectoryCalledLikeAMarker(t *testing.T) { bubble(t, testDirectoryCalledLikeAMarker) }

func testDirectoryCalledLikeAMarker(t *testing.T) {
	w := newWorld(t, 1)
	w.mkdir("x.remote")
	if _, err := w.v.Namespace.Lookup(w.dir("."), "x"); !isNotExist(err) {
		t.Errorf("lookup: %v", err)
	}
	if _, err := w.v.Namespace.Lookup(w.dir("."), "x.remote"); err != nil {
		t.Errorf("lookup of its own name: %v", err)
	}
	if got := w.names("."); slices.Contains(got, "x") || !slices.Contains(got, "x.remote") {
		t.Errorf("listed: %q", got)
	}
}

// names returns the names that the broker sees in a directory.
func (w *world) names(path string) []string {
	w.t.Helper()
	list, err := w.v.Namespace.List(w.dir(path))
	w.do(err)
	var out []string
	for _, e := range list {
		out = append(out, e.Name)
	}
	return out
}

// The name .tierfs is reserved only in the volume's root.
func TestReserves(t *testing.T) { bubble(t, testReserves) }

func testReserves(t *testing.T) {
	w := newWorld(t, 0)
	for dir, want := range map[string]bool{".": true, "t-0": false} {
		if got := w.v.Namespace.Reserves(w.dir(dir), backing.StateDir); got != want {
			t.Errorf("in %s: reserved is %v", dir, got)
		}
	}
}

// Files whose names merely end like a marker's belong to the broker, and keep their names and
// content across a remount. Renaming a segment fails with EXDEV if it would need one of these
// backing names.
func TestFilesThatEndAsMarkersDo(t *testing.T) { bubble(t, testFilesThatEndAsMarkersDo) }

func testFilesThatEndAsMarkersDo(t *testing.T) {
	w := newWorld(t, 3)
	w.remote(w.starts[0])
	d := w.dir("t-0")
	w.do(w.create("t-0", "x.remote"))
	w.write("t-0/x.remote", []byte("mine"))
	w.write("t-0/y.uploaded", []byte("mine"))
	w.write("t-0/z.remote", []byte("linked"))
	w.do(w.link("z.remote", "z2.remote"))
	for range 2 {
		d = w.dir("t-0")
		for name, want := range map[string]string{"x.remote": "mine", "y.uploaded": "mine", "z.remote": "linked", "z2.remote": "linked"} {
			w.wantContent(d, name, []byte(want))
		}
		if got := w.names("t-0"); !slices.Contains(got, "x.remote") || slices.Contains(got, "x") || !slices.Contains(got, "y.uploaded") || !slices.Contains(got, "z2.remote") {
			t.Errorf("listed: %q", got)
		}
		for _, to := range []string{"x", "y", "new.remote", ".tierfs-new"} {
			if err := w.v.Namespace.Rename(d, name(w.starts[0]), d, to, 0); err != unix.EXDEV {
				t.Errorf("rename of a remote segment to %s: %v", to, err)
			}
		}
		w.reopen()
	}
	w.do(w.v.Namespace.Rename(d, name(w.starts[0]), d, "free", 0))
	w.wantContent(d, "free", w.logs[w.starts[0]])
	if err := w.create("t-0", "free.remote"); err != unix.EPERM {
		t.Errorf("create of a name that a marker has: %v", err)
	}
}
