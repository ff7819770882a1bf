package volume

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/metrics/status"
)

func indexName(start uint64) string { return segment.FormatBaseOffset(start) + ".index" }

func movedAside(w *world) string { return first(w) + ".bak" }

// remove unlinks the first segment as rm does.
func remove(w *world) error { return w.v.Namespace.Unlink(w.dir("t-0"), first(w)) }

// writeFile is Options.WriteFile without a mount.
func (w *world) writeFile(_ context.Context, path string, content []byte, _ *unix.Stat_t) error {
	if err := w.create(filepath.Split(path)); err != nil && !errors.Is(err, unix.EEXIST) {
		return err
	}
	if content == nil {
		return nil
	}
	return os.WriteFile(filepath.Join(w.path, path), content, 0o644)
}

// startBroker opens the segments like a starting Kafka, which also deletes lone indexes, and then serves.
func (w *world) startBroker() (stop func()) {
	w.t.Helper()
	for _, m := range w.v.Damage.Missing() {
		w.do(disk.IgnoreENOENT(w.v.Namespace.Unlink(w.dir("t-0"), indexName(m.Record.Start))))
	}
	loaded := w.partition("t-0").Segments()
	for _, s := range loaded {
		s.File.OpenedBy(0, false)
		s.File.Opened(true)
	}

	const serving = "replication-offset-checkpoint"
	w.write(serving+".tmp", []byte("0\n1\nt 0 1000000\n"))
	w.do(w.v.Namespace.Rename(w.dir("."), serving+".tmp", w.dir("."), serving, 0))
	return func() {
		for _, s := range loaded {
			s.File.Closed(true)
		}
	}
}

// wantMissing requires that exactly one segment is missing, and that the manifest names all three uploads.
func (w *world) wantMissing(start uint64) Missing {
	w.t.Helper()
	w.collectAll()
	all := w.v.Damage.Missing()
	if len(all) != 1 || all[0].Record.Start != start {
		w.t.Fatalf("the missing segments are %+v", all)
	}
	m, err := w.partition("t-0").Manifest()
	w.do(err)
	if len(m.Records) != 3 || len(w.logObjects()) != 3 || len(w.partition("t-0").Holes()) > 0 {
		w.t.Fatalf("the manifest has %d records, and the store has %v", len(m.Records), w.logObjects())
	}
	return all[0]
}

// newUploadedWorld has three uploaded segments and an active one.
func newUploadedWorld(t *testing.T) *world {
	w := newWorld(t, 4)
	for _, start := range w.starts[:3] {
		w.do(w.upload("t-0", start))
	}
	return w
}

func TestRemovedSegmentIsPutBack(t *testing.T) {
	unlink := func(w *world, file string) { w.do(w.v.Namespace.Unlink(w.dir("t-0"), file)) }
	rename := func(w *world, file string) {
		w.do(w.v.Namespace.Rename(w.dir("t-0"), file, w.dir("t-0"), file+".bak", 0))
	}
	for title, c := range map[string]struct {
		evicted bool
		remove  func(*world, string)
	}{
		"uploaded":         {false, unlink},
		"evicted":          {true, unlink},
		"uploaded, mv":     {false, rename},
		"evicted, mv":      {true, rename},
		"evicted, mv + rm": {true, func(w *world, file string) { rename(w, file); unlink(w, file+".bak") }},
		"unmounted": {false, func(w *world, file string) {
			w.close()
			w.do(os.Remove(filepath.Join(w.path, "t-0", file)))
			w.open()
		}},
		"unmounted, mv": {false, func(w *world, file string) {
			w.close()
			path := filepath.Join(w.path, "t-0", file)
			w.do(os.Rename(path, path+".gz"))
			w.open()
		}},
		"unmounted, with the index": {false, func(w *world, file string) {
			w.close()
			w.do(os.Remove(filepath.Join(w.path, "t-0", file)))
			w.do(os.Remove(filepath.Join(w.path, "t-0", indexName(w.starts[1]))))
			w.open()
		}},
	} {
		runInBubble(t, title, func(t *testing.T) {
			w := newUploadedWorld(t)
			start := w.starts[1]
			indexPath := filepath.Join(w.path, "t-0", indexName(start))
			index, err := os.ReadFile(indexPath)
			w.do(err)
			if c.evicted {
				w.do(w.evict("t-0", start))
			}

			c.remove(w, name(start))
			w.wantMissing(start)
			stop := w.startBroker()
			w.wantRefused(w.v.Transfers.PutBack(t.Context(), w.wantMissing(start)), status.ReasonBrokerMustStop)
			stop()

			w.reopen()
			w.do(w.v.Transfers.PutBack(t.Context(), w.wantMissing(start)))
			for range 2 {
				w.collectAll()
				w.wantContent(w.dir("t-0"), name(start), w.logs[start])
				if len(w.v.Damage.Missing()) > 0 || w.v.Damage.Any() {
					t.Error("the segment still counts as damaged")
				}
				w.reopen()
			}
			if got, err := os.ReadFile(indexPath); err != nil || !bytes.Equal(got, index) {
				t.Errorf("the index has %d of %d bytes: %v", len(got), len(index), err)
			}
		})
	}
}

func TestRemovedOldestSegmentEndsWithTheLogStart(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newUploadedWorld(t)
		w.do(w.v.Namespace.Unlink(w.dir("t-0"), name(0)))
		w.reopen()
		w.wantRefused(w.v.Transfers.PutBack(t.Context(), w.wantMissing(0)), status.ReasonRemovedAtEnd)
		if first := w.partition("t-0").FirstOffset(); first != 0 {
			t.Errorf("the log begins at %d", first)
		}

		defer w.startBroker()()
		w.collectAll()
		if len(w.v.Damage.Missing()) > 0 || len(w.logObjects()) != 2 {
			t.Errorf("the store has %v", w.logObjects())
		}
	})
}

// Kafka follows a symlink, so its log does not begin after a segment that one has replaced.
func TestSymlinkedOldestSegmentKeepsItsObject(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newUploadedWorld(t)
		link := filepath.Join(w.path, "t-0", name(0))
		w.do(w.v.Namespace.Unlink(w.dir("t-0"), name(0)))
		w.do(os.Symlink("../elsewhere", link))
		w.reopen()

		defer w.startBroker()()
		w.collectAll()
		if first := w.partition("t-0").FirstOffset(); first != 0 || len(w.logObjects()) != 3 {
			t.Errorf("the log begins at %d, and the store has %v", first, w.logObjects())
		}

		w.do(os.Remove(link))
		w.wantRefused(w.v.Transfers.PutBack(t.Context(), w.wantMissing(0)), status.ReasonRemovedAtEnd)
	})
}

// TestRemovedSegmentStaysOutAfterATruncation is a follower that truncates into the unlinked file, and rolls
// at the same offset.
func TestRemovedSegmentStaysOutAfterATruncation(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newUploadedWorld(t)
		d := w.dir("t-0")
		w.do(w.v.Namespace.Unlink(d, name(w.starts[2])))
		w.nextBirth()
		w.do(w.v.Namespace.Rename(d, name(w.starts[3]), d, name(w.starts[3])+".deleted", 0))
		w.do(w.create("t-0", name(w.starts[3])))

		w.wantRefused(w.v.Transfers.PutBack(t.Context(), w.wantMissing(w.starts[2])), status.ReasonDisputed)
	})
}

func TestNameOfRemovedSegmentReturns(t *testing.T) {
	for title, evicted := range map[string]bool{"uploaded": false, "evicted": true} {
		runInBubble(t, title, func(t *testing.T) {
			w := newUploadedWorld(t)
			d, start := w.dir("t-0"), w.starts[1]
			objects := w.logObjects()
			if evicted {
				w.do(w.evict("t-0", start))
			}

			w.do(w.v.Namespace.Rename(d, name(start), d, "aside", 0))
			w.do(w.v.Namespace.Rename(d, "aside", d, name(start), 0))
			if len(w.v.Damage.Missing()) > 0 {
				t.Error("the segment is still missing after its rename")
			}

			// An empty file with the name is no end of the damage.
			w.do(w.v.Namespace.Rename(d, name(start), d, "aside", 0))
			w.do(w.v.Namespace.Unlink(d, "aside")) // leaves a tombstone
			w.do(w.create("t-0", name(start)))
			w.reopen()
			damaged := w.examineAll()
			if len(damaged) != 1 {
				t.Fatalf("the damaged segments are %+v", damaged)
			}
			_, err := w.v.Transfers.Repair(t.Context(), damaged[0], true)
			w.do(err)

			w.collectAll()
			w.wantContent(w.dir("t-0"), name(start), w.logs[start])
			if !slices.Equal(w.logObjects(), objects) {
				t.Errorf("the store has %v, want %v", w.logObjects(), objects)
			}
		})
	}
}

// TestLateWriteAfterARoll truncates the log to the end of an uploaded segment, and rolls before the kernel
// has sent what the broker has appended.
func TestLateWriteAfterARoll(t *testing.T) {
	for title, c := range map[string]struct {
		between func(*world)
		want    State
	}{
		"at once":              {func(*world) {}, Local},
		"after a restart":      {(*world).reopen, Local},
		"after an examination": {func(w *world) { w.examineAll() }, Uploaded},
	} {
		runInBubble(t, title, func(t *testing.T) {
			w := newWorld(t, 2)
			w.do(w.upload("t-0", 0))
			d, next := w.dir("t-0"), name(w.starts[1])
			w.do(w.v.Namespace.Rename(d, next, d, next+".deleted", 0))
			w.do(w.create("t-0", next))

			c.between(w)
			w.do(mutation(Write, 0, overwrite(int64(len(w.logs[0])), w.logs[w.starts[1]]))(w))
			w.wantState("t-0", 0, c.want)
		})
	}
}

// TestCrashWhileRemoving requires that a crash at any step leaves the segment, or a missing one.
func TestCrashWhileRemoving(t *testing.T) {
	for _, op := range []operation{
		{name: "uploaded", prepare: uploaded, run: remove},
		{name: "leaving", prepare: evicting, run: remove},
		{name: "remote", prepare: remoteOnly, run: remove},
		{name: "filling", prepare: remoteOnly, run: whileRehydrating(remove)},
	} {
		for i, reached := 0, true; reached; i++ {
			runInBubble(t, fmt.Sprint(op.name, " ", i), func(t *testing.T) {
				w := newWorld(t, 3)
				op.prepare(w)
				steps := 0
				w.step = func(s string) {
					steps++
					if steps > i {
						panic(crash{s})
					}
				}
				reached = runToCrash(func() { _ = op.run(w) })

				w.reopen()
				w.collectAll()
				if len(w.v.Damage.Missing()) == 0 {
					w.wantContent(w.dir("t-0"), first(w), firstLog(w))
				}
				if len(w.examineAll()) > 0 || len(w.logObjects()) != 1 {
					t.Errorf("the segment is damaged, or the store has %v", w.logObjects())
				}
			})
		}
	}
}

// TestOpenSegmentGetsItsNameBack keeps the broker's descriptor open across the removal, the repair and
// takeovers. The name must lead to that same inode again, which the broker may truncate later.
func TestOpenSegmentGetsItsNameBack(t *testing.T) {
	for _, evicted := range []bool{false, true} {
		for _, takeover := range []bool{false, true} {
			runInBubble(t, fmt.Sprint("evicted ", evicted, ", takeover ", takeover), func(t *testing.T) {
				w := newUploadedWorld(t)
				start := w.starts[1]
				if evicted {
					w.do(w.evict("t-0", start))
				}
				w.startBroker()
				f := w.segment("t-0", start).File
				fd, err := f.open(unix.O_RDONLY)
				w.do(err)
				defer unix.Close(fd)

				takeOver := func() {
					w.tune = func(o *Options) { o.Takeover = true }
					w.reopen()
					w.do(w.v.Scanner.Wait(t.Context()))
					f = w.v.Table.FileOf(f.handle)
					f.Reopened(true)
					if got, err := w.bytesOf(f); err != nil || !bytes.Equal(got, w.logs[start]) {
						t.Fatalf("the descriptor gives %d bytes, %v", len(got), err)
					}
				}
				w.do(w.v.Namespace.Unlink(w.dir("t-0"), name(start)))
				if takeover {
					takeOver()
				}

				w.do(w.v.Transfers.PutBack(t.Context(), w.wantMissing(start)))
				for range 2 {
					if w.segment("t-0", start).File != f || len(w.examineAll())+len(w.v.Damage.Missing()) > 0 {
						t.Fatal("the segment is another inode, or still counts as damaged")
					}
					w.collectAll()
					w.wantContent(w.dir("t-0"), name(start), w.logs[start])
					takeOver()
				}
				if w.segment("t-0", start).State != Remote {
					w.do(w.evict("t-0", start))
				}
			})
		}
	}
}

// TestRenamedOpenSegmentNeedsAStop has the broker's inode under another name.
func TestRenamedOpenSegmentNeedsAStop(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newUploadedWorld(t)
		stop := w.startBroker()
		w.do(rename(second, movedAside)(w))
		w.wantRefused(w.v.Transfers.PutBack(t.Context(), w.wantMissing(w.starts[1])), status.ReasonBrokerMustStop)
		stop()
		w.do(w.v.Transfers.PutBack(t.Context(), w.wantMissing(w.starts[1])))
	})
}

// TestSwapDoesNotEndAMissingSegment has the broker serve while its cleaner replaces the first segment.
func TestSwapDoesNotEndAMissingSegment(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newUploadedWorld(t)
		w.do(w.v.Namespace.Unlink(w.dir("t-0"), second(w)))
		defer w.startBroker()()
		w.do(w.create("t-0", cleaned(w)))
		w.do(rename(first, deleted)(w))

		w.v.Damage.endPassed()
		if len(w.v.Damage.Missing()) != 1 {
			t.Error("the segment is given up")
		}
	})
}

// TestHandBackOutlastsTheDaemon ends a daemon before it has scanned the cleaner's output.
func TestHandBackOutlastsTheDaemon(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newWorld(t, 2)
		uploaded(w)
		w.close()
		w.nextBirth()
		w.applyRewrite(rewrite{newFile: true, compacted: true}, nil)

		w.tune = func(o *Options) { o.HandedBack, o.Behind, o.scanGate = true, true, make(chan struct{}) }
		w.open()
		w.close()
		w.openHandedBack(false)

		if damaged := w.examineAll(); len(damaged) > 0 || w.v.Disk.Housekeeping.Read().HandedBack {
			t.Errorf("%+v is reported, or the hand-back is not over", damaged)
		}
		w.wantState("t-0", 0, Local)
	})
}
