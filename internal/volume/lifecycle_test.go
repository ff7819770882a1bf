package volume

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/metrics/status"
)

func name(start uint64) string { return segment.FormatBaseOffset(start) + ".log" }

// Upload and eviction free a segment's blocks and keep its bytes and attributes, also
// over a restart; steps out of order are refused.
func TestUploadAndEvict(t *testing.T) { bubble(t, testUploadAndEvict) }

func testUploadAndEvict(t *testing.T) {
	w := newWorld(t, 4)
	d := w.dir("t-0")
	start := w.starts[0]
	var before unix.Stat_t
	w.do(unix.Fstatat(d.FD, name(start), &before, 0))

	w.wantRefused(w.evict("t-0", start), status.ReasonNotYet)
	w.do(w.upload("t-0", start))
	w.wantState("t-0", start, Uploaded)
	w.wantRefused(w.upload("t-0", start), status.ReasonUploaded)
	w.do(w.evict("t-0", start))
	w.wantState("t-0", start, Remote)
	w.wantContent(d, name(start), w.logs[start])

	e, err := w.v.Namespace.Lookup(d, name(start))
	w.do(err)
	defer e.File.Release()
	if e.Stat.Ino != before.Ino || e.Stat.Mtim != before.Mtim || e.Stat.Mode != before.Mode || e.Stat.Size != before.Size {
		t.Errorf("attributes changed: %+v, before %+v", e.Stat, before)
	}
	if e.Stat.Blocks*512 > 4096 {
		t.Errorf("an evicted segment takes %d bytes of disk", e.Stat.Blocks*512)
	}
	if got := w.listBacking("t-0"); slices.Contains(got, name(start)) || !slices.Contains(got, segment.FormatBaseOffset(start)+".remote") ||
		slices.Contains(got, segment.FormatBaseOffset(start)+".uploaded") {
		t.Errorf("backing files: %v", got)
	}
	w.wantRefused(w.evict("t-0", w.starts[2]), status.ReasonFloor)
	w.wantRefused(w.evict("t-0", w.starts[3]), status.ReasonActive)
	w.wantRefused(w.upload("t-0", w.starts[3]), status.ReasonActive)

	w.reopen()
	w.wantState("t-0", start, Remote)
	w.wantContent(w.dir("t-0"), name(start), w.logs[start])
}

// A segment stays local if either of Kafka's checkpoints is too low or missing.
func TestEvictionBounds(t *testing.T) {
	for _, file := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		runInBubble(t, file, func(t *testing.T) {
			w := newWorld(t, 3)
			w.do(w.upload("t-0", w.starts[0]))
			w.write(file, []byte("0\n1\nt 0 3\n"))
			if err := w.evict("t-0", w.starts[0]); err == nil {
				t.Fatal("evicted a segment that the broker may still need")
			}
			w.wantState("t-0", w.starts[0], Uploaded)
			w.do(os.Remove(filepath.Join(w.path, file)))
			if err := w.evict("t-0", w.starts[0]); err == nil {
				t.Fatal("evicted without a checkpoint")
			}
		})
	}
}

// A write into an uploaded segment at the end of its log gives its object a tombstone, and the next
// upload uses a new key.
func TestWriteForgetsTheObject(t *testing.T) { bubble(t, testWriteForgetsTheObject) }

func testWriteForgetsTheObject(t *testing.T) {
	w := newWorld(t, 3)
	d := w.dir("t-0")
	start := w.starts[0]
	asLast(uploaded)(w)
	old := w.logObjects()
	w.do(w.mutate(d, name(start), Mutation{Kind: Write}, overwrite(0, []byte("X"))))
	w.wantState("t-0", start, Local)
	if got := len(w.v.Deletions.Pending()); got != 1 {
		t.Fatalf("%d tombstones, want 1", got)
	}

	w.do(w.create("t-0", second(w))) // the broker rolls the log
	w.wantRefused(w.evict("t-0", start), status.ReasonNotYet)
	w.do(w.mutate(d, name(start), Mutation{Kind: Write}, overwrite(0, w.logs[start][:1])))
	w.do(w.upload("t-0", start))
	if got := w.logObjects(); len(got) != 2 || slices.Equal(got, old) {
		t.Fatalf("objects %v, want a second one in addition to %v", got, old)
	}
	w.collectAll()
	if got, want := w.logObjects(), w.liveObjects(); !slices.Equal(got, want) {
		t.Fatalf("objects %v, want %v", got, want)
	}
}

// A sealed segment that was written is not uploaded again, also after a restart.
func TestWriteIntoSealedKeepsTheObject(t *testing.T) { bubble(t, testWriteIntoSealedKeepsTheObject) }

func testWriteIntoSealedKeepsTheObject(t *testing.T) {
	w := newWorld(t, 3)
	overwritten(w)
	for range 2 {
		w.wantNoTombstone()
		w.wantRefused(uploadFirst(w), status.ReasonUploaded)
		w.wantObjectKept(changedLog(w), firstLog(w))
		w.reopen()
	}
	w.wantRepairable(changedLog(w), firstLog(w))
}

// Commit refuses a segment that was written during its upload, and turns the intent into
// a tombstone.
func TestChangeDuringUpload(t *testing.T) { bubble(t, testChangeDuringUpload) }

func testChangeDuringUpload(t *testing.T) {
	w := newWorld(t, 3)
	d := w.dir("t-0")
	start := w.starts[0]
	u, err := w.v.Transfers.Prepare(t.Context(), w.partition("t-0"), w.segment("t-0", start))
	w.do(err)
	defer u.Close()
	w.do(w.mutate(d, name(start), Mutation{Kind: Write}, overwrite(0, []byte("X"))))
	w.wantRefused(u.Commit(), status.ReasonChanged)
	w.wantState("t-0", start, Local)
	if len(w.v.Deletions.Pending()) != 1 || len(w.listBacking(".tierfs/intents")) != 0 {
		t.Fatalf("tombstones %v, intents %v", w.v.Deletions.Pending(), w.listBacking(".tierfs/intents"))
	}
}

// A change of a remote segment makes it local, and only a truncation to 0 needs no GET. The last
// segment of a log gives up its object, and a sealed one keeps it.
func TestChangeOfRemote(t *testing.T) {
	for what, c := range map[string]struct {
		run  func(*world) error
		want func(*world) []byte
	}{
		"write":         {write, changedLog},
		"truncate":      {mutation(Truncate, 100, truncate(100)), func(w *world) []byte { return firstLog(w)[:100] }},
		"truncate to 0": {empty(first), func(*world) []byte { return nil }},
	} {
		changed := func(t *testing.T, prepare func(*world)) *world {
			w := newWorld(t, 3)
			prepare(w)
			gets := w.store.Count("get")
			w.do(c.run(w))
			if len(c.want(w)) == 0 && w.store.Count("get") != gets {
				t.Error("a truncation to 0 sent a request to the store")
			}
			w.wantContent(w.dir("t-0"), first(w), c.want(w))
			return w
		}

		runInBubble(t, what+"/last", func(t *testing.T) {
			w := changed(t, asLast(remoteOnly))
			w.wantState("t-0", w.starts[0], Local)
			w.collectAll()
			if got := w.logObjects(); len(got) != 0 {
				t.Errorf("objects %v, want none", got)
			}
			w.reopen()
			w.wantContent(w.dir("t-0"), first(w), c.want(w))
		})
		runInBubble(t, what+"/sealed", func(t *testing.T) {
			w := changed(t, remoteOnly)
			w.wantRepairable(c.want(w), firstLog(w))
		})
	}
}

// A segment is not uploaded while its index has unsynced writes, and the sync wakes the
// watchers.
func TestDirtySidecarWaits(t *testing.T) { bubble(t, testDirtySidecarWaits) }

func testDirtySidecarWaits(t *testing.T) {
	w := newWorld(t, 3)
	d := w.dir("t-0")
	index := segment.FormatBaseOffset(w.starts[0]) + ".index"
	e, err := w.v.Namespace.Lookup(d, index)
	w.do(err)
	defer e.File.Release()
	e.File.Opened(true)
	done, err := e.File.Mutate(t.Context(), Mutation{Kind: Write})
	w.do(err)
	done()
	w.wantRefused(w.upload("t-0", w.starts[0]), status.ReasonSidecar)
	watch := w.v.Table.Watch()
	defer watch.Close()
	watch.Take()
	e.File.Synced()
	if got := watch.Take(); len(got) != 1 || got[0].Path() != "t-0" {
		t.Errorf("watch got %v", got)
	}
	w.do(w.upload("t-0", w.starts[0]))
}

// The code that every READ, WRITE and stat of local data runs allocates nothing.
func TestHotPathsAllocateNothing(t *testing.T) { bubble(t, testHotPathsAllocateNothing) }

func testHotPathsAllocateNothing(t *testing.T) {
	w := newWorld(t, 2)
	f := w.segment("t-0", 0).File
	fd, err := f.open(unix.O_RDONLY)
	w.do(err)
	defer unix.Close(fd)
	ctx := coldread.WithCaller(t.Context(), 1)
	var st unix.Stat_t
	for what, do := range map[string]func(){
		"mutate": func() {
			done, _ := f.Mutate(ctx, Mutation{Kind: Write})
			done()
		},
		"chmod": func() {
			done, _ := f.Mutate(ctx, Mutation{Kind: Attr})
			done()
		},
		"source": func() {
			s := f.ReadLocation()
			s.Release()
		},
		"stat": func() { _ = f.Stat(fd, &st) },
	} {
		if n := testing.AllocsPerRun(100, do); n > 0 {
			t.Errorf("%s: %v allocations", what, n)
		}
	}
}
