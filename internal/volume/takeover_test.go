package volume

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

// takeOver opens the volume as the next daemon would after a crash. The lock and the broker's open
// inodes have survived.
func (w *world) takeOver(tune func(*Options)) {
	w.t.Helper()
	lock, err := unix.FcntlInt(uintptr(w.v.Disk.LockFD()), unix.F_DUPFD_CLOEXEC, 0)
	w.do(err)
	w.do(w.v.Close())
	w.step = nil
	before := w.tune
	w.tune = func(o *Options) {
		if before != nil {
			before(o)
		}
		if tune != nil {
			tune(o)
		}
		o.Takeover, o.Lock = true, lock
	}
	err = w.tryOpen()
	w.tune = before
	w.do(errors.Join(err, unix.Close(lock)))
}

// opened is an open descriptor of the broker, which the kernel keeps across daemons.
type opened struct {
	w  *world
	h  linux.Handle
	fd int // keeps the inode alive
	f  *File
}

func (w *world) openHandle(name string) *opened {
	w.t.Helper()
	e, err := w.v.Namespace.Lookup(w.dir("t-0"), name)
	w.do(err)
	fd, err := e.File.open(unix.O_RDWR)
	w.do(err)
	w.t.Cleanup(func() { _ = unix.Close(fd) })
	e.File.Opened(true)
	return &opened{w, e.Handle, fd, e.File}
}

// rebuilt registers the descriptor with the new daemon's volume.
func (o *opened) rebuilt() {
	o.f = o.w.v.Table.FileOf(o.h)
	o.f.Opened(true)
}

func (o *opened) want(one ...[]byte) {
	o.w.t.Helper()
	b, err := o.w.bytesOf(o.f)
	if err != nil || !slices.ContainsFunc(one, func(want []byte) bool { return bytes.Equal(want, b) }) {
		o.w.t.Fatalf("the handle of a file that is %v gives %d bytes, %v", o.f.State(), len(b), err)
	}
	var st unix.Stat_t
	o.w.do(o.f.Stat(o.fd, &st))
	if st.Size != int64(len(b)) {
		o.w.t.Fatalf("the handle of a file that is %v has size %d and %d bytes", o.f.State(), st.Size, len(b))
	}
}

func (o *opened) close() {
	o.f.Closed(true)
	o.f.Release()
}

// The lock that the supervisor holds excludes other processes between two daemons. Only that
// descriptor can open the volume.
func TestInheritedLock(t *testing.T) { bubble(t, testInheritedLock) }

func testInheritedLock(t *testing.T) {
	w := newWorld(t, 1)
	kept, err := unix.FcntlInt(uintptr(w.v.Disk.LockFD()), unix.F_DUPFD_CLOEXEC, 0)
	w.do(err)
	defer unix.Close(kept)
	w.do(w.v.Close())
	if err := w.tryOpen(); !errors.Is(err, backing.ErrServed) {
		t.Fatalf("another process opens the volume: %v", err)
	}
	w.tune = func(o *Options) { o.Lock = w.root }
	if err := w.tryOpen(); err == nil || errors.Is(err, backing.ErrServed) {
		t.Fatalf("another file is taken for the lock: %v", err)
	}
	w.tune = func(o *Options) { o.Lock = kept }
	w.do(w.tryOpen())
	w.do(w.v.Close())
	w.tune = nil
	if err := w.tryOpen(); !errors.Is(err, backing.ErrServed) {
		t.Fatalf("the holder's lock went with the volume: %v", err)
	}
	w.v = nil
}

// replayCase is an operation whose request is replayed after a takeover.
type replayCase struct {
	operation
	replay        func(w *world) error // the replay; nil to use run
	want          func(w *world) outcome
	viaOpenHandle func(w *world) []byte // the descriptor's content afterwards; nil if unchanged
	keepsObject   bool                  // the operation damages a sealed segment that has an object
}

// withUnfinishedSwap adds the file from which the next daemon, too, can tell that the broker unlinks segments.
func withUnfinishedSwap(prepare func(*world)) func(*world) {
	return both(prepare, func(w *world) { w.do(w.create("t-0", second(w)+".swap")) })
}

func replayCases() []replayCase {
	moved := func(w *world) { w.do(rename(first, deleted)(w)) }
	changed := func(w *world) outcome { return outcome{first(w): changedLog(w)} }
	gone := func(w *world) outcome { return outcome{first(w): nil} }
	renamed := func(w *world) outcome { return outcome{first(w): nil, deleted(w): firstLog(w)} }
	emptied := func(w *world) outcome { return outcome{first(w): {}} }
	replaced := func(w *world) outcome { return outcome{first(w): swapped} }
	truncated := func(w *world) outcome { return outcome{first(w): firstLog(w)[:100]} }
	nothing := func(*world) []byte { return []byte{} }
	cutLog := func(w *world) []byte { return firstLog(w)[:100] }
	cutIt := mutation(Truncate, 100, truncate(100))
	var all []replayCase
	for _, at := range []struct {
		name    string
		prepare func(*world)
		around  func(func(*world) error) func(*world) error
	}{
		{"local", local, nil}, {"uploaded", uploaded, nil}, {"leaving", evicting, nil}, {"remote", remoteOnly, nil}, {"filling", remoteOnly, whileRehydrating},
	} {
		add := func(name string, prepare func(*world), run func(*world) error, want func(*world) outcome, viaOpenHandle func(*world) []byte) {
			keepsObject := at.name != "local" && slices.Contains([]string{"replace", "empty", "cut", "write"}, name)
			op := replayCase{operation{name: name + " " + at.name, prepare: prepare, run: run}, nil, want, viaOpenHandle, keepsObject}
			if at.around != nil {
				op.run, op.replay = at.around(run), run
			}
			all = append(all, op)
		}
		add("unlink", withUnfinishedSwap(at.prepare), unlink, gone, nil)
		add("rename", at.prepare, rename(first, deleted), renamed, nil)
		add("replace", withSwap(at.prepare), replace, replaced, nil)
		add("swap in", withCleaned(at.prepare), swapIn, replaced, nil)
		add("empty", at.prepare, empty(first), emptied, nothing)
		add("empty last", asLast(at.prepare), empty(first), emptied, nothing)
		if at.around == nil { // they would wait for the rehydration in which they run
			add("cut", at.prepare, cutIt, truncated, cutLog)
			add("cut last", asLast(at.prepare), cutIt, truncated, cutLog)
			add("write", at.prepare, write, changed, changedLog)
			add("write last", asLast(at.prepare), write, changed, changedLog)
		}
	}
	return append(all,
		replayCase{operation{name: "evict", prepare: uploaded, run: func(w *world) error { return w.evict("t-0", w.starts[0]) }},
			func(*world) error { return nil }, func(w *world) outcome { return outcome{first(w): firstLog(w)} }, nil, false},
		replayCase{operation{name: "upload", prepare: local, run: func(w *world) error { return w.upload("t-0", w.starts[0]) }},
			func(*world) error { return nil }, func(w *world) outcome { return outcome{first(w): firstLog(w)} }, nil, false},
		replayCase{operation{name: "rename remote over local", prepare: remoteOnly, run: rename(first, second)}, nil,
			func(w *world) outcome { return outcome{first(w): nil, second(w): firstLog(w)} }, nil, false},
		replayCase{operation{name: "empty deleted", prepare: both(remoteOnly, moved), run: empty(deleted)}, nil,
			func(w *world) outcome { return outcome{first(w): nil, deleted(w): {}} }, nothing, false},
	)
}

// repeat replays the operation, and accepts the errors that fs treats as work already done.
func (op replayCase) repeat(w *world) {
	w.t.Helper()
	run := op.run
	if op.replay != nil {
		run = op.replay
	}
	if err := run(w); err != nil && !isNotExist(err) {
		w.t.Fatalf("the request that came again: %v", err)
	}
}

func (op replayCase) takenOver(t *testing.T, step int, quick int64) {
	w := newWorld(t, 3)
	op.prepare(w)
	was := firstLog(w)
	at := first(w)
	if op.name == "empty deleted" {
		at = deleted(w)
	}
	o := w.openHandle(at)
	objects := w.logObjects()
	now := was
	if op.viaOpenHandle != nil {
		now = op.viaOpenHandle(w)
	}
	w.crashAt(step, func() { _ = op.run(w) })
	w.takeOver(func(o *Options) { o.takeoverCompareLimit = quick })
	o.rebuilt()
	o.want(was, now)
	op.repeat(w)
	o.want(now)
	wantOneOf(t, w, w.dir("t-0"), []outcome{op.want(w)})
	w.do(w.v.Owner.Check(t.Context()))
	w.collectAll()
	o.want(now)
	w.takeOver(nil) // a second takeover
	o.rebuilt()
	o.want(now)
	o.close()
	if strings.HasPrefix(op.name, "unlink") {
		indexGone(w)
	}
	w.do(w.v.Owner.Check(t.Context()))
	for _, s := range w.partition("t-0").Segments() {
		if s.State == Quarantined {
			t.Errorf("segment %d is quarantined", s.Start)
		}
		if s.State == Rehydrating { // finish it as the evictor would
			w.do(w.v.Transfers.Evict(t.Context(), w.partition("t-0"), s))
		}
	}
	w.collectAll()
	if got, want := w.logObjects(), w.liveObjects(); !slices.Equal(got, want) {
		t.Errorf("the store has %v, named are %v", got, want)
	}
	if _, err := os.Stat(filepath.Join(w.path, ".tierfs/unlinked")); err == nil && len(w.listBacking(".tierfs/unlinked")) > 0 {
		t.Errorf("closed files are retained: %v", w.listBacking(".tierfs/unlinked"))
	}
	wantOneOf(t, w, w.dir("t-0"), []outcome{op.want(w)})

	if op.keepsObject {
		w.wantRepairable(op.want(w)[first(w)], was)
		if got := w.logObjects(); !slices.Equal(got, objects) {
			t.Errorf("the store has %v, and had %v", got, objects)
		}
	}
}

// A write to an open but unlinked segment starts a slow rehydration, during which the daemon dies
// twice.
func TestTakeoverOfAnUnlinkedRehydration(t *testing.T) {
	for what, unname := range map[string]func(w *world) error{"unlink": unlink, "replace": replace, "swap in": swapIn} {
		for _, before := range []bool{false, true} { // unlink before or during the write
			runInBubble(t, fmt.Sprintf("%s/%v", what, before), func(t *testing.T) {
				w := newWorld(t, 3)
				withCleaned(withSwap(remoteOnly))(w)
				o := w.openHandle(first(w))
				if before {
					w.do(unname(w))
				}
				for range 2 {
					w.step = func(s string) {
						if s == "rehydrate:fsync" {
							if !before {
								_ = unname(w)
							}
							w.do(unix.Ftruncate(o.fd, 1000)) // as an unfinished download leaves it
							panic(crash{s})
						}
					}
					if !runToCrash(func() { _, _ = o.f.Mutate(t.Context(), Mutation{Kind: Write}) }) {
						t.Fatal("no fill")
					}
					w.takeOver(func(o *Options) { o.takeoverCompareLimit = 1 })
					o.rebuilt()
					o.want(firstLog(w))
				}
				done, err := o.f.Mutate(t.Context(), Mutation{Kind: Write})
				w.do(err)
				w.do(overwrite(20, []byte("changed"))(o.fd))
				done()
				o.want(changedLog(w))
				if left := w.listBacking(".tierfs/unlinked"); len(left) > 0 {
					t.Errorf("a file with bytes of its own is retained: %v", left)
				}
				w.takeOver(nil)
				o.rebuilt()
				o.want(changedLog(w))
				o.close()
			})
		}
	}
}

// A fresh mount removes the retained inodes. Closing a file removes its retained link too.
func TestRetainedGo(t *testing.T) { bubble(t, testRetainedGo) }

func testRetainedGo(t *testing.T) {
	w := newWorld(t, 3)
	w.write("t-0/swap", swapped)
	w.remote(w.starts[0])
	o := w.openHandle(first(w))
	w.do(replace(w))
	if left := w.listBacking(".tierfs/unlinked"); len(left) != 1 {
		t.Fatalf("retained: %v", left)
	}
	o.close()
	if left := w.listBacking(".tierfs/unlinked"); len(left) != 0 {
		t.Errorf("retained: %v", left)
	}
	w.do(os.WriteFile(filepath.Join(w.path, ".tierfs/unlinked/x"), []byte("x"), 0o600))
	w.reopen()
	if left := w.listBacking(".tierfs/unlinked"); len(left) != 0 {
		t.Errorf("after a start: %v", left)
	}
}

// A write needs no store if an interrupted eviction has left all the data in the inode.
func TestTakeoverNeedsNoStoreForWholeBytes(t *testing.T) {
	bubble(t, testTakeoverNeedsNoStoreForWholeBytes)
}

func testTakeoverNeedsNoStoreForWholeBytes(t *testing.T) {
	w := newWorld(t, 3)
	w.do(w.upload("t-0", w.starts[0]))
	o := w.openHandle(first(w))
	w.crashIn("evict:empty", func() { _ = w.evict("t-0", w.starts[0]) })
	w.takeOver(func(o *Options) { o.takeoverCompareLimit, o.Store = 1, nil })
	o.rebuilt()
	if o.f.State() != Rehydrating {
		t.Fatalf("it is %v", o.f.State())
	}
	w.do(write(w))
	w.wantContent(w.dir("t-0"), first(w), changedLog(w))
	o.want(changedLog(w))
}

// An index that the broker is about to delete does not count as a hole after a takeover.
func TestTakeoverDuringADeletion(t *testing.T) { bubble(t, testTakeoverDuringADeletion) }

func testTakeoverDuringADeletion(t *testing.T) {
	w := newWorld(t, 3)
	d := w.dir("t-0")
	w.do(w.v.Namespace.Unlink(d, first(w))) // a local segment, which leaves no tombstone
	w.takeOver(nil)
	p := w.partition("t-0")
	if got := p.Holes(); len(got) != 0 {
		t.Errorf("holes at once: %v", got)
	}
	w.do(w.v.Namespace.Unlink(d, segment.FormatBaseOffset(w.starts[0])+".index"))
	if p.scanForHoles() {
		t.Error("a hole")
	}
}

// A new daemon does not continue an upload of the previous daemon.
func TestTakeoverOfAnUpload(t *testing.T) { bubble(t, testTakeoverOfAnUpload) }

func testTakeoverOfAnUpload(t *testing.T) {
	w := newWorld(t, 3)
	u, err := w.v.Transfers.Prepare(t.Context(), w.partition("t-0"), w.segment("t-0", 0))
	w.do(err)
	for _, o := range u.Objects {
		w.do(storetest.ErrOf(w.store.Put(t.Context(), o.Key, o.Body, objstore.PutOptions{IfAbsent: true})))
	}
	u.Close()
	w.takeOver(nil)
	w.do(w.v.Owner.Check(t.Context()))
	w.do(w.upload("t-0", 0))
	w.collectAll()
	if got, want := w.logObjects(), w.liveObjects(); !slices.Equal(got, want) {
		t.Errorf("the store has %v, named are %v", got, want)
	}
}

// A segment with two hard links keeps both after an interrupted rehydration.
func TestTakeoverOfALinkedRehydration(t *testing.T) { bubble(t, testTakeoverOfALinkedRehydration) }

func testTakeoverOfALinkedRehydration(t *testing.T) {
	w := newWorld(t, 3)
	w.remote(w.starts[0])
	w.do(w.link(first(w), "backup"))
	w.crashIn("rehydrate:fsync", func() { w.do(w.v.Transfers.Rehydrate(t.Context(), w.segment("t-0", w.starts[0]).File)) })
	w.takeOver(func(o *Options) { o.takeoverCompareLimit = 1 })
	d := w.dir("t-0")
	w.wantContent(d, first(w), firstLog(w))
	w.wantContent(d, "backup", firstLog(w))
	w.do(write(w))
	w.wantContent(d, "backup", changedLog(w))
}
