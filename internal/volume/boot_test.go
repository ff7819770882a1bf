package volume

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/status"
)

// A volume that is open cannot be opened a second time.
func TestLock(t *testing.T) { bubble(t, testLock) }

func testLock(t *testing.T) {
	w := newWorld(t, 1)
	fd, err := unix.Open(w.path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	w.do(err)
	defer unix.Close(fd)
	if _, err := Open(t.Context(), Options{Root: fd}); err != backing.ErrServed {
		t.Fatalf("got %v, want backing.ErrServed", err)
	}
}

// An uploaded segment that was changed while nothing was mounted is not evicted, and keeps its
// object.
func TestPairFoundAtBootIsCompared(t *testing.T) { bubble(t, testPairFoundAtBootIsCompared) }

func testPairFoundAtBootIsCompared(t *testing.T) {
	w := newWorld(t, 3)
	start := w.starts[0]
	w.do(w.upload("t-0", start))
	w.close()
	path := filepath.Join(w.path, "t-0", name(start))
	changed := bytes.Clone(w.logs[start])
	changed[15]++ // the leader epoch, which leaves the batch valid
	w.do(os.WriteFile(path, changed, 0o644))
	w.open()
	w.wantState("t-0", start, Uploaded)
	w.wantRepairable(changed, w.logs[start])
}

// A remote segment with an invalid marker is quarantined. Reads fail, its object stays, and
// restoring the marker repairs it.
func TestBadMarkers(t *testing.T) { bubble(t, testBadMarkers) }

func testBadMarkers(t *testing.T) {
	w := newWorld(t, 3)
	start := w.starts[0]
	w.remote(start)
	w.close()
	path := filepath.Join(w.path, "t-0", segment.FormatBaseOffset(start)+".remote")
	good, err := os.ReadFile(path)
	w.do(err)
	rec, err := marker.Parse(good)
	w.do(err)
	other := rec
	other.Incarnation = marker.NewIncarnation()
	unknown := other.Marshal()
	for what, bad := range map[string][]byte{
		"short": good[:100], "long": append(bytes.Clone(good), 0), "empty": {}, "checksum": append([]byte{good[0] ^ 1}, good[1:]...),
		"incarnation": unknown[:],
	} {
		t.Log("case:", what)
		w.do(os.WriteFile(path, bad, 0o644))
		w.open()
		w.wantState("t-0", start, Quarantined)
		if _, err := w.content(w.dir("t-0"), name(start)); err == nil {
			t.Error("reads of a quarantined segment succeed")
		}
		if e, err := w.v.Namespace.Lookup(w.dir("t-0"), name(start)); err != nil || e.Stat.Size == 0 {
			t.Errorf("it looks empty: a read would end at once, without an error (%v)", err)
		} else {
			e.File.Release()
		}
		w.collectAll()
		if len(w.logObjects()) != 1 {
			t.Error("its object is gone")
		}
		w.close()
	}
	w.do(os.WriteFile(path, good, 0o644))
	w.open()
	w.wantContent(w.dir("t-0"), name(start), w.logs[start])
}

// A file stays quarantined under a name that is not a segment's.
func TestQuarantineOfOtherNames(t *testing.T) { bubble(t, testQuarantineOfOtherNames) }

func testQuarantineOfOtherNames(t *testing.T) {
	w := newWorld(t, 3)
	start := w.starts[0]
	w.remote(start)
	d := w.dir("t-0")
	w.do(w.v.Namespace.Rename(d, name(start), d, "backup", 0))
	w.close()
	p := filepath.Join(w.path, "t-0", "backup.remote")
	b, err := os.ReadFile(p)
	w.do(err)
	b[30] ^= 1
	w.do(os.WriteFile(p, b, 0o644))
	w.open()
	for range 2 { // the second mount finds what the first has left
		if got, err := w.content(w.dir("t-0"), "backup"); !errors.Is(err, backing.ErrQuarantined) {
			t.Errorf("a quarantined file gives %d bytes, %v", len(got), err)
		}
	}
}

// A local file that another program created next to a remote one is served. After it is deleted,
// the marker does not appear as a file of 128 bytes.
func TestTwins(t *testing.T) {
	for what, prepare := range map[string]func(*world){"sealed": remoteOnly, "last": asLast(remoteOnly)} {
		runInBubble(t, what, func(t *testing.T) {
			w := newWorld(t, 3)
			withTwin(prepare)(w)
			w.open()
			d := w.dir("t-0")
			w.wantContent(d, first(w), swapped)
			w.do(w.v.Namespace.Unlink(d, first(w)))
			if got, err := w.content(d, first(w)); !isNotExist(err) {
				t.Errorf("after the unlink the name gives %d bytes, %v", len(got), err)
			}
		})
	}
}

// withTwin closes the volume, and creates a local file next to the remote first segment.
func withTwin(prepare func(*world)) func(*world) {
	return both(prepare, func(w *world) {
		w.close()
		w.write("t-0/"+first(w), swapped)
	})
}

// A segment that the broker renames to another base offset is listed under that offset.
func TestRenameToAnotherBaseOffset(t *testing.T) { bubble(t, testRenameToAnotherBaseOffset) }

func testRenameToAnotherBaseOffset(t *testing.T) {
	for _, evicted := range []bool{false, true} {
		w := newWorld(t, 3)
		start := w.starts[0]
		w.do(w.upload("t-0", start))
		if evicted {
			w.do(w.evict("t-0", start))
		}
		d := w.dir("t-0")
		w.do(w.v.Namespace.Rename(d, name(start), d, name(7), 0))
		w.wantContent(d, name(7), w.logs[start])
		w.reopen()
		w.wantContent(w.dir("t-0"), name(7), w.logs[start])
		if s := w.segment("t-0", 7); !s.CountsAsUploaded() {
			t.Errorf("it is %v", s.State)
		}
		w.collectAll()
		if len(w.logObjects()) != 1 {
			t.Error("its object is gone")
		}
	}
}

// A segment that the scan found as uploaded is uploaded again if its object is missing.
func TestLostObjectIsUploadedAgain(t *testing.T) {
	for what, lose := range map[string]func(w *world, key string){
		"missing": func(w *world, key string) { w.do(w.store.Delete(w.t.Context(), key)) },
		"cut": func(w *world, key string) {
			w.store.Corrupt(key, func(b []byte) []byte { return b[:len(b)-1] })
		},
	} {
		runInBubble(t, what, func(t *testing.T) {
			w := newWorld(t, 3)
			start := w.starts[0]
			w.do(w.upload("t-0", start))
			w.do(w.v.Owner.Check(t.Context()))
			w.reopen()
			lose(w, w.logObjects()[0])
			w.wantRefused(w.evict("t-0", start), status.ReasonLost)
			w.wantState("t-0", start, Local)
			w.remote(start)
			w.collectAll()
			w.wantContent(w.dir("t-0"), name(start), w.logs[start])
		})
	}
	runInBubble(t, "another store", func(t *testing.T) {
		w := newWorld(t, 3)
		w.do(w.upload("t-0", 0))
		w.do(w.v.Owner.Check(t.Context()))
		w.store = sim.New(sim.Options{})
		w.reopen()
		if err := w.evict("t-0", 0); !errors.Is(err, ownership.ErrNotOwner) {
			t.Errorf("got %v, want ErrNotOwner", err)
		}
		w.wantState("t-0", 0, Uploaded)
	})
}

// A marker that the segment table does not know is quarantined, and not served as a file of 128
// bytes.
func TestStrayMarker(t *testing.T) { bubble(t, testStrayMarker) }

func testStrayMarker(t *testing.T) {
	w := newWorld(t, 3)
	start := w.starts[0]
	w.remote(start)
	b, err := os.ReadFile(filepath.Join(w.path, "t-0", backing.RemoteName(name(start))))
	w.do(err)
	w.write("t-0/"+backing.RemoteName("stray"), b)
	d := w.dir("t-0")
	if got, err := w.content(d, "stray"); !errors.Is(err, backing.ErrQuarantined) {
		t.Errorf("it gives %d bytes, %v", len(got), err)
	}
	w.do(w.v.Namespace.Rename(d, "stray", d, "moved", 0))
	if got, err := w.content(d, "moved"); !errors.Is(err, backing.ErrQuarantined) {
		t.Errorf("renamed it gives %d bytes, %v", len(got), err)
	}
	w.do(w.v.Namespace.Unlink(d, "moved"))
}
