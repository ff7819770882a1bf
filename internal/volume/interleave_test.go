package volume

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/status"
)

// An actor is a background operation that can be paused at its crash points while others continue.
type actor struct {
	name    string
	prepare func(w *world)
	act     func(w *world, p *Partition, s Segment) error // on the first segment
	points  []string                                      // the prefixes of its points' names
}

func (a actor) owns(point string) bool {
	return slices.ContainsFunc(a.points, func(p string) bool { return strings.HasPrefix(point, p) })
}

func uploader(prepare func(w *world)) actor {
	return actor{"upload", prepare, (*world).uploadSegment, []string{"upload:", "mint:", "store:put"}}
}

func evictor(prepare func(w *world)) actor {
	return actor{"evict", prepare, func(w *world, p *Partition, s Segment) error { return w.v.Transfers.Evict(w.t.Context(), p, s) }, []string{"evict:"}}
}

func rehydrator(prepare func(w *world)) actor {
	return actor{"rehydrate", prepare, func(w *world, _ *Partition, s Segment) error { return w.v.Transfers.Rehydrate(w.t.Context(), s.File) },
		[]string{"rehydrate:", "store:get", "store:read"}}
}

// examiner and repairer expect the first segment to be a suspect.
func examiner(prepare func(w *world)) actor {
	return actor{"examine", prepare, func(w *world, _ *Partition, _ Segment) error { return examineFirst(w) }, []string{"damage:"}}
}

func repairer(prepare func(w *world)) actor {
	return actor{"repair", prepare, func(w *world, _ *Partition, _ Segment) error {
		s, ok := w.suspectAt(w.starts[0])
		if !ok {
			return nil
		}
		_, err := w.v.Transfers.Repair(w.t.Context(), s, true)
		return err
	}, []string{"evict:"}}
}

// intactSuspect sets up a suspect that has the bytes of its object.
func intactSuspect(w *world) {
	uploaded(w)
	w.do(rewriteUnchanged(w))
}

func garbageCollector(prepare func(w *world)) actor {
	return actor{"retire", prepare, func(w *world, _ *Partition, _ Segment) error { return w.collectDue() }, []string{"retire:", "store:delete"}}
}

// withOldObjectPending sets up a remote segment whose previous object is pending deletion.
func withOldObjectPending(w *world) {
	uploaded(w)
	w.do(discardUpload(w))
	w.remote(w.starts[0])
	claimed(w)
}

// withRecreatedSegment sets up a local segment under the name of one that was uploaded and unlinked.
func withRecreatedSegment(w *world) {
	uploaded(w)
	w.do(recreate(w))
	w.logs[w.starts[0]] = otherLog(w)
	w.write("t-0/other", otherLog(w))
	claimed(w)
}

func soak() bool { return os.Getenv("TIERFS_SOAK") != "" }

// pointsOf returns the points that an actor passes when it runs alone.
func pointsOf(t *testing.T, a actor) (points []string) {
	w := raceWorld(t)
	a.prepare(w)
	w.points(func(p string) {
		if a.owns(p) {
			points = append(points, p)
		}
	})
	w.do(a.act(w, w.partition("t-0"), w.segment("t-0", w.starts[0])))
	return points
}

// isConcurrentChange reports whether an error was caused by a concurrent change of the file.
func isConcurrentChange(err error) bool {
	var refused *Refused
	var torn *VerificationError
	return errors.As(err, &refused) || errors.As(err, &torn) || // the backing file changed during the PUT
		errors.Is(err, objstore.ErrChecksum) || errors.Is(err, objstore.ErrInvalid)
}

// points calls see at each point of the background work, which is before durable steps and around
// store requests.
func (w *world) points(see func(string)) {
	w.step = func(s string) {
		if !strings.HasSuffix(s, ":done") {
			see(s)
		}
	}
	w.store.SetHook(func(_ context.Context, op, _ string) error { see("store:" + op); return nil })
	w.store.SetAfter(func(_ context.Context, op, _ string) error { see("store:" + op + ":done"); return nil })
}

// A chain is the order in which actors interrupt each other. The second starts when the first is at
// its point, and so on. The broker comes last.
type chain struct {
	w      *world
	actors []actor
	at     []int
	seen   []atomic.Int64 // the number of points that each actor has passed
	last   func() error
	once   sync.Once
	all    sync.WaitGroup
}

func (c *chain) see(point string) {
	for k, a := range c.actors {
		if !a.owns(point) || c.seen[k].Add(1)-1 != int64(c.at[k]) {
			continue
		}
		done := make(chan struct{})
		c.all.Go(func() { c.run(k + 1); close(done) })
		select {
		case <-done:
		case <-time.After(time.Duration(len(c.actors)-k) * 5 * time.Millisecond):
			// it waits for the lock that this step holds
		}
		return
	}
}

// run runs the k-th actor. An error is acceptable if the broker has overtaken the actor.
func (c *chain) run(k int) {
	if k == len(c.actors) {
		c.once.Do(func() {
			if err := c.last(); err != nil {
				c.w.t.Errorf("the broker: %v", err)
			}
		})
		return
	}
	p, ok := c.w.v.Table.PartitionOf("t-0")
	if !ok {
		return
	}
	s := p.Segments()[0]
	if s.Start != c.w.starts[0] {
		return // the broker was first
	}
	if err := c.actors[k].act(c.w, p, s); err != nil && !isConcurrentChange(err) {
		if fd, gone := s.File.open(unix.O_PATH); gone == nil {
			_ = unix.Close(fd)
			c.w.t.Errorf("%s: %v", c.actors[k].name, err)
		}
	}
}

func interleave(t *testing.T, actors []actor, at []int, in interruption, open bool) {
	w := raceWorld(t)
	actors[0].prepare(w)
	before := w.segment("t-0", w.starts[0])
	l := newWatcher(w, in, open)
	c := &chain{w: w, actors: actors, at: at, seen: make([]atomic.Int64, len(actors)), last: func() error { return l.change(w) }}
	w.points(c.see)
	c.run(0)
	c.all.Wait()
	c.run(len(actors)) // in case no actor reached its point
	w.points(func(string) {})
	l.end()
	agree := func(when string) {
		t.Helper()
		if err := errors.Join(l.after.check(w, w.dir("t-0")), l.checkOpenFile()); err != nil {
			t.Errorf("%s: %v; backing files %v", when, err, w.listBacking("t-0"))
		}
	}
	agree("then")
	w.collectAll()
	agree("after the grace")
	w.tierAll()
	agree("tiered at once")
	w.do(w.v.Owner.Check(t.Context()))
	w.collectAll()
	agree("after another grace")
	l.close()
	w.collectAll()
	if got, want := w.logObjects(), w.liveObjects(); !slices.Equal(got, want) {
		t.Errorf("the store has %v, named are %v", got, want)
	}
	w.reopen()
	agree("after a restart")
	w.tierAll()
	agree("tiered after a restart")
	if left := w.listBacking(".tierfs/intents"); len(left) > 0 {
		t.Errorf("intents are left: %v", left)
	}
	if in.isAccident() && before.CountsAsUploaded() {
		w.wantOriginalBack(before.Record)
	}
}

// wantOriginalBack checks that the first segment still has the marker rec, and has its original bytes
// after a repair. A file with other valid batches must stay as it is, beside the object.
func (w *world) wantOriginalBack(rec marker.Marker) {
	w.t.Helper()
	if now := w.segment("t-0", w.starts[0]).Record; now != rec {
		w.t.Fatalf("the marker is %+v, and was %+v", now, rec)
	}

	if s, ok := w.suspectAt(w.starts[0]); ok {
		_ = w.v.Namespace.Unlink(w.dir("t-0"), "backup") // a hard link would prevent the repair
		before, err := w.content(w.dir("t-0"), first(w))
		w.do(err)

		_, err = w.v.Transfers.Repair(w.t.Context(), s, true)
		if bytes.HasPrefix(before, smallerLog(w)) {
			w.wantRefused(err, status.ReasonDisputed)
			w.wantObjectKept(before, firstLog(w))
			return
		}
		w.do(err)
	}
	w.wantObjectKept(firstLog(w), firstLog(w))
}

// tierAll uploads and evicts as many segments as possible.
func (w *world) tierAll() {
	for _, s := range w.partition("t-0").Segments() {
		_ = w.upload("t-0", s.Start)
		_ = w.evict("t-0", s.Start)
	}
}

// A watcher reads the segment during a race, both by name and through a previously opened handle.
type watcher struct {
	w             *world
	in            interruption
	before, after outcome
	contentAfter  []byte

	phase atomic.Int32 // 0: before the broker's change, 1: during it, 2: after it
	file  *File        // nil if the segment is not open
	fd    int
	stop  chan struct{}
	ended sync.WaitGroup
}

func newWatcher(w *world, in interruption, open bool) *watcher {
	l := &watcher{w: w, in: in, before: outcome{first(w): firstLog(w)}, after: in.want(w), contentAfter: firstLog(w), stop: make(chan struct{})}
	if in.viaOpenHandle != nil {
		l.contentAfter = in.viaOpenHandle(w)
	}
	if !open {
		return l
	}
	e, err := w.v.Namespace.Lookup(w.dir("t-0"), first(w))
	w.do(err)
	l.file = e.File
	l.file.Opened(false)
	l.fd, err = l.file.open(unix.O_RDONLY)
	w.do(err)
	w.t.Cleanup(l.close)
	d := w.dir("t-0")
	l.ended.Go(func() {
		for {
			select {
			case <-l.stop:
				return
			default:
			}
			l.read(func() ([]byte, error) { return w.bytesOf(l.file) }, firstLog(w), l.contentAfter)
			l.read(func() ([]byte, error) { return w.content(d, first(w)) }, firstLog(w), l.after[first(w)])
		}
	})
	return l
}

func (l *watcher) change(w *world) error {
	l.phase.Store(1)
	defer l.phase.Store(2)
	return l.in.run(w)
}

// read reads once. It ignores the result if the broker's change is in flight.
func (l *watcher) read(read func() ([]byte, error), before, after []byte) {
	phase := l.phase.Load()
	b, err := read()
	if phase != l.phase.Load() || phase == 1 {
		return
	}
	want := before
	if phase == 2 {
		want = after
	}
	if want == nil && isNotExist(err) {
		return
	}
	if err != nil || !bytes.Equal(b, want) {
		l.w.t.Errorf("a read in phase %d: %d bytes, %v, want %d", phase, len(b), err, len(want))
	}
}

func (l *watcher) end() {
	close(l.stop)
	l.ended.Wait()
}

func (l *watcher) checkOpenFile() error {
	if l.file == nil {
		return nil
	}
	b, err := l.w.bytesOf(l.file)
	if err != nil || !bytes.Equal(b, l.contentAfter) {
		return fmt.Errorf("through the handle from before: %d bytes, %v, want %d", len(b), err, len(l.contentAfter))
	}
	return nil
}

func (l *watcher) close() {
	if l.file == nil {
		return
	}
	l.file.Closed(false)
	l.file.Release()
	_ = unix.Close(l.fd)
	l.file = nil
}
