package volume

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/volume/disk"
)

// holeWorld returns an open volume with a hole at the first of four segments, and a tombstone for
// the second.
func holeWorld(t *testing.T) (w *world, logged *bytes.Buffer) {
	logged = &bytes.Buffer{}
	w = newWorld(t, 4)
	w.tune = func(o *Options) { o.Log = slog.New(slog.NewTextHandler(logged, nil)) }
	w.remote(w.starts[0])
	w.do(w.upload("t-0", w.starts[1]))
	w.do(w.delete(w.dir("t-0"), name(w.starts[1])))
	w.do(w.v.Namespace.Unlink(w.dir("t-0"), segment.FormatBaseOffset(w.starts[1])+".index"))
	w.close()
	w.do(os.Remove(filepath.Join(w.path, "t-0", backing.RemoteName(name(w.starts[0])))))
	w.open()
	return w, logged
}

// wantDeletionBlocked checks that both objects remain despite the tombstone.
func (w *world) wantDeletionBlocked() {
	w.t.Helper()
	before := time.Now() // the tombstone is postponed by only a second
	w.collectAll()
	if got := w.logObjects(); len(got) != 2 {
		w.t.Fatalf("with a hole the store has %v", got)
	}
	if due, next := w.v.Deletions.Due(before, 10); len(due) != 0 || next.IsZero() {
		w.t.Fatalf("the tombstone is %v, next %v", due, next)
	}
	select {
	case <-w.v.Deletions.C(): // drain an earlier signal
	default:
	}
}

// wantDeletionResumed checks that the tombstone is due immediately, and is collected.
func (w *world) wantDeletionResumed() {
	w.t.Helper()
	select {
	case <-w.v.Deletions.C():
	default:
		w.t.Error("the collector is not notified that deletions can resume")
	}
	due, _ := w.v.Deletions.Due(time.Now(), 10)
	if _, err := w.v.Collector.Collect(w.t.Context(), due); err != nil {
		w.t.Fatal(err)
	}
	if got := w.logObjects(); len(got) != 1 {
		w.t.Errorf("the store has %v", got)
	}
}

// A segment that is missing at mount is logged once, and blocks deletions until it is restored or
// the broker removes its index.
func TestHoleFoundAtBoot(t *testing.T) {
	back := func(w *world) { w.write("t-0/"+name(w.starts[0]), w.logs[w.starts[0]]) }
	index := func(w *world) string { return segment.FormatBaseOffset(w.starts[0]) + ".index" }
	for what, repair := range map[string]func(w *world){
		"the broker deletes the index": func(w *world) { w.do(w.v.Namespace.Unlink(w.dir("t-0"), index(w))) },
		"the broker renames the index": func(w *world) {
			d := w.dir("t-0")
			w.do(w.v.Namespace.Rename(d, index(w), d, index(w)+".deleted", 0))
		},
		"the segment is put back":                   func(w *world) { back(w); w.partition("t-0").Holes() },
		"the segment is put back through the mount": func(w *world) { w.do(w.create("t-0", name(w.starts[0]))) },
		"the topic is deleted":                      func(w *world) { w.do(w.v.Namespace.Rename(w.dir("."), "t-0", w.dir("."), "t-0.abc-delete", 0)) },
	} {
		runInBubble(t, what, func(t *testing.T) {
			w, logged := holeWorld(t)
			if got := w.partition("t-0").Holes(); !slices.Equal(got, w.starts[:1]) {
				t.Fatalf("holes %v", got)
			}
			if want := "t-0/" + name(w.starts[0]); strings.Count(logged.String(), want) != 1 {
				t.Errorf("the log does not name %s once: %s", want, logged)
			}
			w.wantDeletionBlocked()
			repair(w)
			for _, p := range w.v.Table.Partitions() {
				if got := p.Holes(); len(got) != 0 {
					t.Errorf("repaired, but still %v", got)
				}
			}
			w.wantDeletionResumed()
		})
	}
	runInBubble(t, "the segment is put back before the next start", func(t *testing.T) {
		w, _ := holeWorld(t)
		w.wantDeletionBlocked()
		w.close()
		back(w)
		w.open()
		w.collectAll()
		if got := w.logObjects(); len(got) != 1 {
			t.Errorf("the store has %v", got)
		}
	})
}

// brokerStarts treats the missing segments and their indexes as Kafka's startup does.
func (w *world) brokerStarts() {
	w.t.Helper()
	for _, p := range w.v.Table.Partitions() {
		for _, start := range p.Holes() {
			w.do(w.v.Namespace.Unlink(w.dir(p.Path()), segment.FormatBaseOffset(start)+".index"))
		}
	}

	for _, m := range w.v.Damage.Missing() {
		w.do(disk.IgnoreENOENT(w.v.Namespace.Unlink(w.dir(m.Partition.Path()), indexName(m.Record.Start))))
		for _, s := range m.Partition.Segments() {
			s.File.OpenedBy(0, false)
		}
	}
	w.v.Damage.endPassed()
}

// indexGone removes the index, as a broker does when it deletes a segment.
func indexGone(w *world) {
	w.do(w.v.Namespace.Unlink(w.dir("t-0"), segment.FormatBaseOffset(w.starts[0])+".index"))
}

// create makes an empty file as the broker does.
func (w *world) create(dir, name string) error {
	fd, e, err := w.v.Namespace.Create(w.dir(dir), name, os.O_RDWR, 0o644)
	if err != nil {
		return err
	}
	e.File.Release()
	return os.NewFile(uintptr(fd), name).Close()
}

// All segments of a partition are missing, and only the indexes identify the directory as a
// partition.
func TestHolesOnly(t *testing.T) { bubble(t, testHolesOnly) }

func testHolesOnly(t *testing.T) {
	w := newWorld(t, 3)
	w.do(w.upload("t-0", w.starts[0]))
	w.do(w.delete(w.dir("t-0"), name(w.starts[0])))
	w.close()
	for _, start := range w.starts[1:] {
		w.do(os.Remove(filepath.Join(w.path, "t-0", name(start))))
	}
	w.open()
	if got := w.partition("t-0").Holes(); !slices.Equal(got, w.starts[1:]) {
		t.Errorf("holes %v", got)
	}
	w.collectAll()
	if got := w.logObjects(); len(got) != 1 {
		t.Errorf("the store has %v", got)
	}
	w.empty("t-0")
	w.do(w.v.Namespace.Rmdir(w.dir("."), "t-0"))
	w.collectAll()
	if got := w.logObjects(); len(got) != 0 {
		t.Errorf("the directory is gone, the store has %v", got)
	}
}

// A segment that is removed from the backing directory is noticed before any deletion, but reported
// only if it stays missing.
func TestHoleAtRunTime(t *testing.T) { bubble(t, testHoleAtRunTime) }

func testHoleAtRunTime(t *testing.T) {
	logged := &bytes.Buffer{}
	w := newWorld(t, 4)
	w.tune = func(o *Options) { o.Log = slog.New(slog.NewTextHandler(logged, nil)) }
	w.reopen()
	w.remote(w.starts[0])
	w.do(w.upload("t-0", w.starts[1]))
	logged.Reset()
	w.do(w.delete(w.dir("t-0"), name(w.starts[1])))
	w.do(w.v.Namespace.Unlink(w.dir("t-0"), segment.FormatBaseOffset(w.starts[1])+".index"))
	w.do(os.Remove(filepath.Join(w.path, "t-0", backing.RemoteName(name(w.starts[0])))))
	w.wantDeletionBlocked()
	if got := w.partition("t-0").Holes(); len(got) != 0 || logged.Len() > 0 {
		t.Errorf("a moment later there are holes %v, log %s", got, logged)
	}
	p := w.partition("t-0")
	w.v.Table.mu.Lock()
	h := p.holes[w.starts[0]]
	h.since = h.since.Add(-holeAge)
	p.holes[w.starts[0]] = h
	w.v.Table.mu.Unlock()
	if got := p.Holes(); !slices.Equal(got, w.starts[:1]) || !strings.Contains(logged.String(), name(w.starts[0])) {
		t.Errorf("later there are holes %v, log %s", got, logged)
	}
}

// A hole in a partition whose incarnation is unreadable blocks all deletions.
func TestHoleOfAnUnknownPartition(t *testing.T) { bubble(t, testHoleOfAnUnknownPartition) }

func testHoleOfAnUnknownPartition(t *testing.T) {
	w, _ := holeWorld(t)
	w.close()
	w.write("t-0/"+backing.PartitionFile, []byte("{"))
	w.open()
	w.collectAll()
	if got := w.logObjects(); len(got) != 2 {
		t.Errorf("the store has %v", got)
	}
}

// A segment that the broker deletes through the volume is not a hole, whichever sidecar files
// remain.
func TestBrokerLeavesAnIndex(t *testing.T) { bubble(t, testBrokerLeavesAnIndex) }

func testBrokerLeavesAnIndex(t *testing.T) {
	for _, restart := range []bool{false, true} {
		w := newWorld(t, 3)
		w.do(w.upload("t-0", w.starts[0]))
		w.do(w.upload("t-0", w.starts[1]))
		for _, start := range w.starts[:2] {
			w.do(w.delete(w.dir("t-0"), name(start)))
			if restart {
				w.reopen()
			}
			w.collectAll()
			if got := w.partition("t-0").Holes(); len(got) > 0 {
				t.Errorf("restart %v: holes %v", restart, got)
			}
			w.do(w.v.Namespace.Unlink(w.dir("t-0"), segment.FormatBaseOffset(start)+".index"))
		}
		if got := w.logObjects(); len(got) != 0 {
			t.Errorf("restart %v: the store has %v", restart, got)
		}
	}
}

// The marker of a segment that disappeared while the volume was unmounted is kept, because nothing
// else locates the data.
func TestMarkerOfALostSegment(t *testing.T) {
	lost := func(t *testing.T) *world {
		w := newWorld(t, 3)
		w.do(w.upload("t-0", w.starts[0]))
		w.close()
		w.do(os.Remove(filepath.Join(w.path, "t-0", name(w.starts[0]))))
		w.open()
		w.collectAll()
		if got := w.logObjects(); len(got) != 1 || !slices.Contains(w.listBacking("t-0"), backing.UploadedName(name(w.starts[0]))) {
			t.Fatalf("the store has %v, the backing files are %v", got, w.listBacking("t-0"))
		}
		return w
	}
	runInBubble(t, "it is put back", func(t *testing.T) {
		w := lost(t)
		w.write("t-0/"+name(w.starts[0]), w.logs[w.starts[0]])
		w.reopen()
		w.do(w.evict("t-0", w.starts[0]))
		w.wantContent(w.dir("t-0"), name(w.starts[0]), w.logs[w.starts[0]])
	})
	runInBubble(t, "its record takes its place", func(t *testing.T) {
		w := lost(t)
		n := name(w.starts[0])
		w.do(os.Rename(filepath.Join(w.path, "t-0", backing.UploadedName(n)), filepath.Join(w.path, "t-0", backing.RemoteName(n))))
		w.reopen()
		w.wantContent(w.dir("t-0"), n, w.logs[w.starts[0]])
		if got := w.partition("t-0").Holes(); len(got) > 0 {
			t.Errorf("holes %v", got)
		}
	})
	runInBubble(t, "another is written in its place", func(t *testing.T) {
		w := lost(t)
		w.do(w.create("t-0", name(w.starts[0])))
		w.do(w.mutate(w.dir("t-0"), name(w.starts[0]), Mutation{Kind: Write}, overwrite(0, w.logs[w.starts[0]])))
		w.segment("t-0", w.starts[0]).File.Synced()
		if damaged := w.examineAll(); len(damaged) > 0 {
			t.Errorf("%+v is reported", damaged)
		}
		w.collectAll()
		if got, want := w.logObjects(), w.liveObjects(); !slices.Equal(got, want) {
			t.Errorf("the store has %v, named are %v", got, want)
		}
	})
	runInBubble(t, "the index goes too", func(t *testing.T) {
		w := lost(t)
		indexGone(w)
		w.collectAll()
		if got := w.logObjects(); len(got) != 1 {
			t.Errorf("the store has %v", got)
		}
	})
	runInBubble(t, "of Iggy, with its index", func(t *testing.T) {
		w := newWorld(t, 1)
		iggyUploaded(w)
		w.close()
		w.do(os.Remove(filepath.Join(w.path, iggyPartition, name(0))))
		w.open()
		w.collectAll()
		if got := w.partition(iggyPartition).Holes(); len(got) != 1 || len(w.logObjects()) != 1 {
			t.Errorf("the holes are %v, and the store has %v", got, w.logObjects())
		}

		w.do(w.v.Namespace.Unlink(w.dir(iggyPartition), indexName(0)))
		w.collectAll()
		if got := w.logObjects(); len(got) != 0 {
			t.Errorf("the store has %v", got)
		}
	})
}
