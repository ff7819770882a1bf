package volume

import (
	"bytes"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/metrics/status"
)

// An unlinked remote segment stays readable through an open descriptor. Its object is deleted after
// the last close.
func TestUnlinkWhileOpen(t *testing.T) { bubble(t, testUnlinkWhileOpen) }

func testUnlinkWhileOpen(t *testing.T) {
	w := newWorld(t, 3)
	d := w.dir("t-0")
	start := w.starts[0]
	w.remote(start)
	e, err := w.v.Namespace.Lookup(d, name(start))
	w.do(err)
	e.File.Opened(true)
	w.do(w.delete(d, name(start)))
	if _, err := w.content(d, name(start)); err == nil {
		t.Fatal("the name is still there")
	}
	w.collectAll()
	b, err := w.bytesOf(e.File)
	if err != nil || !bytes.Equal(b, w.logs[start]) {
		t.Fatalf("an open handle lost the bytes: %v", err)
	}
	e.File.Closed(true)
	e.File.Release()
	w.collectAll()
	if got := w.logObjects(); len(got) != 0 || len(w.v.Deletions.Pending()) != 0 || len(w.listBacking(".tierfs/tombstones")) != 0 {
		t.Fatalf("objects %v, tombstones %v", got, w.v.Deletions.Pending())
	}
}

// TestKafkaDeletes deletes a segment and a topic as Kafka does. Open descriptors survive the
// renames, and the objects are deleted.
func TestKafkaDeletes(t *testing.T) { bubble(t, testKafkaDeletes) }

func testKafkaDeletes(t *testing.T) {
	w := newWorld(t, 4)
	d := w.dir("t-0")
	w.remote(w.starts[0])
	w.do(w.upload("t-0", w.starts[1]))
	for _, start := range w.starts[:2] {
		w.do(w.v.Namespace.Rename(d, name(start), d, name(start)+".deleted", 0))
		w.wantContent(d, name(start)+".deleted", w.logs[start])
	}
	if got := len(w.partition("t-0").Segments()); got != 2 {
		t.Fatalf("%d segments, want 2", got)
	}
	w.reopen()
	root, d := w.dir("."), w.dir("t-0")
	for _, start := range w.starts[:2] {
		w.wantContent(d, name(start)+".deleted", w.logs[start])
		w.do(w.v.Namespace.Unlink(d, name(start)+".deleted"))
	}
	w.do(w.v.Namespace.Rename(root, "t-0", root, "t-0.0123456789abcdef0123456789abcdef-delete", 0))
	gone := "t-0.0123456789abcdef0123456789abcdef-delete"
	if w.partition(gone).Reason() == "" {
		t.Error("a deleted topic is still tiered")
	}
	w.empty(gone)
	w.do(w.v.Namespace.Rmdir(root, gone))
	w.collectAll()
	if got := w.logObjects(); len(got) != 0 {
		t.Fatalf("objects %v, want none", got)
	}
	if got := w.listBacking(".tierfs/partitions"); len(got) != 0 {
		t.Errorf("registry %v, want it empty", got)
	}
}

// A restart does not make a tombstone due before its grace period is over.
func TestGracePeriodContinuesAfterARestart(t *testing.T) {
	bubble(t, testGracePeriodContinuesAfterARestart)
}

func testGracePeriodContinuesAfterARestart(t *testing.T) {
	w := newWorld(t, 3)
	w.gracePeriod = time.Hour
	w.reopen()
	w.remote(w.starts[0])
	w.do(w.delete(w.dir("t-0"), name(w.starts[0])))
	w.reopen()
	due, next := w.v.Deletions.Due(time.Now(), 10)
	if len(due) != 0 || time.Until(next) > time.Hour || time.Until(next) < 55*time.Minute {
		t.Fatalf("due %v, next in %v", due, time.Until(next))
	}
}

// If a topic is deleted while one of its uploads hangs, the registry keeps the entry that the
// upload's tombstone will need.
func TestTopicDeletedDuringAnUpload(t *testing.T) { bubble(t, testTopicDeletedDuringAnUpload) }

func testTopicDeletedDuringAnUpload(t *testing.T) {
	w := newWorld(t, 4)
	w.do(w.upload("t-0", w.starts[0]))
	u, err := w.v.Transfers.Prepare(t.Context(), w.partition("t-0"), w.segment("t-0", w.starts[1]))
	w.do(err)
	defer u.Close()
	w.empty("t-0")
	w.do(w.v.Namespace.Rmdir(w.dir("."), "t-0"))
	w.collectAll()
	for _, o := range u.Objects {
		w.do(storetest.ErrOf(w.store.Put(t.Context(), o.Key, o.Body, objstore.PutOptions{IfAbsent: true})))
	}
	w.wantRefused(u.Commit(), status.ReasonGone)
	w.collectAll()
	if got := w.logObjects(); len(got) != 0 {
		t.Errorf("objects leak: %v, tombstones %v", got, w.v.Deletions.Pending())
	}
}

// A remote segment that is open but unlinked stays readable for the next daemon.
func TestUnlinkedAndOpenOverARestart(t *testing.T) { bubble(t, testUnlinkedAndOpenOverARestart) }

func testUnlinkedAndOpenOverARestart(t *testing.T) {
	w := newWorld(t, 3)
	start := w.starts[0]
	w.remote(start)
	f := w.segment("t-0", start).File
	fd, err := f.open(unix.O_RDWR) // stands for the broker's descriptor, which outlives the daemon
	w.do(err)
	defer unix.Close(fd)
	h := f.Handle()
	w.do(w.delete(w.dir("t-0"), name(start)))
	w.reopen()
	f = w.v.Table.FileOf(h)
	f.Opened(true)
	wantBytes := func(want []byte) {
		t.Helper()
		b, err := w.bytesOf(f)
		if err != nil || !bytes.Equal(b, want) {
			t.Fatalf("%v: %d bytes, %v", f.State(), len(b), err)
		}
	}
	wantBytes(w.logs[start])
	var st unix.Stat_t
	w.do(f.Stat(fd, &st))
	if st.Nlink != 0 || st.Size != int64(len(w.logs[start])) {
		t.Errorf("stat gives %d links and %d bytes", st.Nlink, st.Size)
	}
	w.collectAll()
	if len(w.logObjects()) == 0 {
		t.Fatal("the object of an open file was deleted")
	}
	done, err := f.Mutate(t.Context(), Mutation{Kind: Write})
	w.do(err)
	w.do(overwrite(0, []byte("written"))(fd))
	done()
	wantBytes(append([]byte("written"), w.logs[start][7:]...))
	w.collectAll()
	if got := w.logObjects(); len(got) != 0 {
		t.Errorf("objects leak: %v", got)
	}
	f.Closed(true)
	f.Release()
}

// The next mount removes registry entries that nothing refers to. It keeps the entries of
// partitions that have lost all their segments, and keeps all entries while a marker is unreadable.
func TestRegistrySweep(t *testing.T) {
	prepare := func(t *testing.T) *world {
		w := newWorld(t, 3)
		w.mkdir("t-1")
		next := uint64(0)
		for range 2 {
			w.addSegment("t-1", &next)
		}
		w.reopen()
		w.do(w.upload("t-0", 0))
		w.do(w.upload("t-1", 0))
		return w
	}
	entries := func(w *world) int { return len(w.listBacking(".tierfs/partitions")) }
	runInBubble(t, "without segments", func(t *testing.T) {
		w := prepare(t)
		w.empty("t-1")
		w.collectAll()
		w.reopen()
		if got := entries(w); got != 2 {
			t.Errorf("%d entries, want 2", got)
		}
	})
	runInBubble(t, "gone", func(t *testing.T) {
		w := prepare(t)
		w.empty("t-1")
		w.collectAll() // the last tombstone is removed before the directory
		w.do(w.v.Namespace.Rmdir(w.dir("."), "t-1"))
		w.reopen()
		if got := entries(w); got != 1 {
			t.Errorf("%d entries, want 1", got)
		}
		w.do(w.upload("t-0", w.starts[1]))
	})
	runInBubble(t, "moved segment", func(t *testing.T) {
		w := prepare(t)
		w.do(w.v.Namespace.Rename(w.dir("t-1"), name(0), w.dir("."), "kept", 0))
		w.empty("t-1")
		w.do(w.v.Namespace.Rmdir(w.dir("."), "t-1"))
		w.collectAll()
		w.reopen()
		if got := entries(w); got != 2 {
			t.Errorf("%d entries, want 2", got)
		}
	})
	runInBubble(t, "quarantine", func(t *testing.T) {
		w := prepare(t)
		w.empty("t-1")
		w.collectAll()
		w.do(w.v.Namespace.Rmdir(w.dir("."), "t-1"))
		w.write("t-0/"+backing.RemoteName(name(7)), []byte("nonsense"))
		w.reopen()
		if got := entries(w); got != 2 {
			t.Errorf("%d entries, want 2", got)
		}
	})
}

// A quarantined segment outside of any known partition may belong to any partition.
func TestQuarantineOutsideAPartition(t *testing.T) { bubble(t, testQuarantineOutsideAPartition) }

func testQuarantineOutsideAPartition(t *testing.T) {
	w := newWorld(t, 3)
	w.remote(0)
	w.do(w.delete(w.dir("t-0"), name(0)))
	w.write(backing.RemoteName(name(7)), []byte("nonsense"))
	w.reopen()
	w.collectAll()
	if len(w.logObjects()) != 1 {
		t.Error("an object was deleted that a quarantined segment may name")
	}
	w.do(w.v.Namespace.Unlink(w.dir("."), name(7)))
	w.collectAll()
	if len(w.logObjects()) != 0 {
		t.Error("its object is left")
	}
}

// If a directory is removed long after its last object, the next garbage collection removes its
// incarnation, without a restart.
func TestVacantIncarnation(t *testing.T) { bubble(t, testVacantIncarnation) }

func testVacantIncarnation(t *testing.T) {
	w := newWorld(t, 2)
	w.mkdir("u-0")
	next := uint64(0)
	w.addSegment("u-0", &next)
	w.addSegment("u-0", &next)
	w.reopen()
	w.do(w.v.Owner.Check(t.Context()))
	for _, dir := range []string{"t-0", "u-0"} {
		w.do(w.upload(dir, 0))
	}
	w.do(w.delete(w.dir("t-0"), name(0)))
	w.collectAll()
	w.empty("t-0")
	w.do(w.v.Namespace.Rmdir(w.dir("."), "t-0"))
	if n := len(w.listBacking(".tierfs/partitions")); n != 2 {
		t.Fatalf("%d incarnations before the garbage collection", n)
	}
	w.do(w.delete(w.dir("u-0"), name(0)))
	w.collectAll()
	if n := len(w.listBacking(".tierfs/partitions")); n != 1 { // the entry of u-0, which still exists
		t.Errorf("%d incarnations after it", n)
	}
}
