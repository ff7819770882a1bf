package volume

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics/status"
)

// examineAll examines the suspects as the background does, and returns the damaged ones.
func (w *world) examineAll() []Suspect {
	w.t.Helper()
	for _, s := range w.v.Damage.List() {
		w.do(w.v.Damage.Examine(w.t.Context(), s))
	}
	return slices.DeleteFunc(w.v.Damage.List(), func(s Suspect) bool { return !s.Damaged })
}

// A file that shrinks while it is compared with its object looks torn, which is no error of the disk.
func TestChangeDuringTheComparison(t *testing.T) {
	runInBubble(t, "truncation", func(t *testing.T) {
		w := newWorld(t, 2)
		truncate := func(size int) error {
			m := Mutation{Kind: Truncate, Size: int64(size)}
			return w.mutate(w.dir("t-0"), name(0), m, func(fd int) error { return unix.Ftruncate(fd, m.Size) })
		}
		w.do(w.upload("t-0", 0))
		w.do(truncate(len(w.logs[0]) / 2))
		damaged := w.examineAll()[0]

		w.store.SetHook(func(context.Context, string, string) error { return truncate(1) })
		w.wantRefused(w.v.Damage.Compare(t.Context(), damaged.File), status.ReasonChanged)
		w.store.SetHook(nil)
	})
}

// TestDamageDuringACrash changes the first of three uploaded segments after an unclean end.
func TestDamageDuringACrash(t *testing.T) {
	flip := func(at func(log []byte) int) func([]byte) []byte {
		return func(log []byte) []byte {
			log[at(log)] ^= 1
			return log
		}
	}
	for title, c := range map[string]struct {
		change    func(log []byte) []byte
		automatic bool
	}{
		"empty":               {func([]byte) []byte { return nil }, false},
		"ends at a batch":     {func(log []byte) []byte { return log[:len(log)/2] }, false},
		"ends inside a batch": {func(log []byte) []byte { return log[:len(log)/2+9] }, true},
		"a record":            {flip(func(log []byte) int { return len(log) - 9 }), true},
		"last base offset":    {flip(func(log []byte) int { return len(log)/8*7 + 6 }), false},
	} {
		runInBubble(t, title, func(t *testing.T) {
			w := newWorld(t, 4)
			for _, start := range w.starts[:3] {
				w.do(w.upload("t-0", start))
			}
			objects := w.logObjects()
			w.close()
			w.write("t-0/"+name(0), c.change(slices.Clone(w.logs[0])))
			w.open()

			if err := w.evict("t-0", 0); c.automatic {
				w.do(err)
			} else {
				w.wantRefused(err, status.ReasonDamaged)
			}
			w.do(w.evict("t-0", w.starts[1]))

			w.reopen()
			for _, s := range w.examineAll() {
				w.wantRefused(w.v.Transfers.ReleaseUpload(t.Context(), s.File), status.ReasonDamaged)
				_, err := w.v.Transfers.Repair(t.Context(), s, true)
				w.do(err)
			}

			w.collectAll()
			w.wantState("t-0", 0, Remote)
			w.wantContent(w.dir("t-0"), name(0), w.logs[0])
			if got := w.logObjects(); !slices.Equal(got, objects) {
				t.Errorf("the store has %v, want %v", got, objects)
			}
		})
	}
}

// TestTruncationWithoutAMountSupersedes is a follower that runs on the backing directory, truncates
// its log in the first segment, and rolls.
func TestTruncationWithoutAMountSupersedes(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newWorld(t, 2)
		w.do(w.upload("t-0", 0))
		w.close()

		w.nextBirth()
		shorter, _, next := segmenttest.Kafka(0, 4, 5, 200)
		w.write("t-0/"+name(0), shorter)
		for _, suffix := range []string{".log", ".index"} {
			w.do(os.Remove(filepath.Join(w.path, "t-0", segment.FormatBaseOffset(w.starts[1])+suffix)))
		}
		w.addSegment("t-0", &next)
		w.open()

		if damaged := w.examineAll(); len(damaged) > 0 {
			t.Errorf("%+v is reported", damaged)
		}
		w.wantState("t-0", 0, Local)
		w.collectAll()
		if left := w.logObjects(); len(left) > 0 {
			t.Errorf("the store still has %v", left)
		}
	})
}

// TestRewriteWithTheSameBytesIsNoDamage is a restore of a segment from another backup.
func TestRewriteWithTheSameBytesIsNoDamage(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newWorld(t, 2)
		w.do(w.upload("t-0", 0))
		objects := w.logObjects()

		w.do(mutation(Truncate, 0, truncate(0))(w))
		if len(w.examineAll()) != 1 {
			t.Fatal("the empty segment is not reported")
		}
		w.do(mutation(Write, 0, overwrite(0, w.logs[0]))(w))

		w.examineAll()
		if w.v.Damage.Any() {
			t.Error("the restored segment is still a suspect")
		}
		w.do(w.evict("t-0", 0))
		w.collectAll()
		if got := w.logObjects(); !slices.Equal(got, objects) {
			t.Errorf("the store has %v, want %v", got, objects)
		}
	})
}

// TestStartFileHasTheObjectsBytes flips a bit that no stamp reveals, in a range that Kafka reads at startup.
func TestStartFileHasTheObjectsBytes(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newWorld(t, 3)
		withCache(w)
		w.reopen()
		uploadedInTransaction(w)
		rotten := slices.Clone(w.logs[0])
		rotten[30] ^= 1
		w.write("t-0/"+name(0), rotten)

		w.wantRefused(w.evict("t-0", 0), status.ReasonChanged)
		w.do(w.evict("t-0", 0)) // a repair
		w.store.SetHook(func(context.Context, string, string) error { return objstore.ErrTransient })
		w.do(w.readsAtStartup())
	})
}

// TestLogRecoveryAtDamageIsReported checks that the damage does not just disappear from the status when
// the broker cuts its log there.
func TestLogRecoveryAtDamageIsReported(t *testing.T) {
	for title, c := range map[string]struct {
		prepare  func(*world)
		reported bool
	}{"damaged": {overwritten, true}, "intact": {uploaded, false}} {
		runInBubble(t, title, func(t *testing.T) {
			var logged strings.Builder
			w := newWorld(t, 3)
			w.tune = func(o *Options) { o.Log = slog.New(slog.NewTextHandler(&logged, nil)) }
			w.reopen()
			c.prepare(w)
			w.examineAll()

			removeLater(w)
			w.close()
			if strings.Contains(logged.String(), "cuts its log at a damaged segment") != c.reported {
				t.Errorf("the log is:\n%s", &logged)
			}
		})
	}
}

// TestEvictionWithoutAPathToTheMount checks that only a repair depends on dropping the mount's pages.
func TestEvictionWithoutAPathToTheMount(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newWorld(t, 3)
		w.tune = func(o *Options) {
			o.Flush = func(context.Context, string, uint64) error { return os.ErrNotExist }
		}
		w.reopen()
		overwritten(w)
		w.do(w.upload("t-0", w.starts[1]))

		if err := repairFirst(w); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the repair has returned %v", err)
		}
		w.wantState("t-0", w.starts[0], Uploaded)
		w.do(w.v.Transfers.EvictOnRequest(t.Context(), w.partition("t-0"), w.segment("t-0", w.starts[1])))
	})
}
