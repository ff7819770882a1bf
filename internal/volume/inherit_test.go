package volume

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/marker"
)

// A takeover scans no partition. An inherited file then waits for as little of the scan as its state
// depends on.
func TestInheritedFile(t *testing.T) {
	evict := func(w *world) { w.remote(0) }
	for what, c := range map[string]struct {
		prepare    func(*world)
		state      State
		partitions int  // that are scanned for the file
		waits      bool // for the complete scan
	}{
		"local":              {prepare: func(*world) {}, state: Local},
		"local and unlinked": {prepare: func(w *world) { w.do(w.delete(w.dir("t-0"), name(0))) }, state: Local},
		"uploaded":           {prepare: func(w *world) { w.do(w.upload("t-0", 0)) }, state: Uploaded, partitions: 1},
		"remote":             {prepare: evict, state: Remote, partitions: 1},
		"remote and renamed": {state: Remote, partitions: 1, prepare: func(w *world) {
			evict(w)
			w.do(w.v.Namespace.Rename(w.dir("t-0"), name(0), w.dir("t-0"), name(0)+".deleted", 0))
		}},
		"remote and unlinked": {state: Remote, waits: true, prepare: func(w *world) {
			evict(w)
			w.do(w.delete(w.dir("t-0"), name(0)))
		}},
		"uploaded and linked": {state: Uploaded, waits: true, prepare: func(w *world) {
			w.do(w.upload("t-0", 0))
			_, err := w.v.Namespace.Link(w.segment("t-0", 0).File, w.dir("t-0"), "copy")
			w.do(err)
		}},
	} {
		t.Run(what, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				w := newWorld(t, 2)
				o := w.openHandle(name(0))
				c.prepare(w)
				gate := make(chan struct{})
				w.takeOver(func(o *Options) { o.Behind, o.scanGate = true, gate })
				o.f = w.v.Table.Inherit(o.h)
				o.f.Opened(true)
				defer o.close()

				known := make(chan State, 1)
				go func() {
					if err := w.v.Namespace.AwaitState(t.Context(), o.f); err != nil {
						t.Error(err)
					}
					known <- o.f.State()
				}()
				synctest.Wait()
				waits, partitions := len(known) == 0, len(w.v.Table.Partitions())
				if waits != c.waits || partitions != c.partitions {
					t.Errorf("waits: %v; %d partitions are scanned", waits, partitions)
				}

				close(gate)
				w.do(w.v.Scanner.Wait(t.Context()))
				if first := <-known; first != c.state || o.f.State() != c.state {
					t.Errorf("the file is %v, and %v after the scan", first, o.f.State())
				}
				o.want(w.logs[0])
			})
		})
	}
}

// While a directory cannot be scanned, no inherited file waits for it.
func TestInheritedFileWhileScanFails(t *testing.T) { bubble(t, testInheritedFileWhileScanFails) }

func testInheritedFileWhileScanFails(t *testing.T) {
	w := newWorld(t, 2)
	index := segment.FormatBaseOffset(w.starts[1]) + ".index"
	linked, unlinked := w.openHandle(index), w.openHandle(name(0))
	w.do(w.link(index, "copy"))
	w.remote(0)
	w.do(w.delete(w.dir("t-0"), name(0)))

	// The scan cannot move N.remote aside, because the name is taken.
	obstacle := "t-1/" + backing.TwinPrefix + backing.RemoteName(name(0))
	w.mkdir("t-1")
	for _, path := range []string{"t-1/" + name(0), "t-1/" + backing.RemoteName(name(0)), obstacle} {
		w.write(path, nil)
	}

	w.takeOver(func(o *Options) { o.Behind = true })
	linked.f, unlinked.f = w.v.Table.Inherit(linked.h), w.v.Table.Inherit(unlinked.h)
	ctx, cancel := context.WithTimeout(t.Context(), scanBackoff/2)
	defer cancel()
	if err := w.v.Namespace.AwaitState(ctx, linked.f); err != nil {
		t.Errorf("a file in a scanned directory: %v", err)
	}
	if err := w.v.Namespace.AwaitState(ctx, unlinked.f); !errors.Is(err, unix.EIO) {
		t.Errorf("a file that the scan has not found: %v", err)
	}

	w.do(unix.Unlinkat(w.root, obstacle, 0))
	w.do(w.v.Scanner.Wait(t.Context()))
	w.do(w.v.Namespace.AwaitState(t.Context(), unlinked.f))
	unlinked.want(w.logs[0])
}

// A request may find the scan incomplete just before it ends.
func TestDirectoryIsRequestedAsScanEnds(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newWorld(t, 1)
		r := w.v.Scanner.read(w.dir("t-0").Handle, true)
		<-r.ready
		w.do(r.err)
	})
}

// An interrupted rename has left a second marker, and the broker unlinks the open segment before the
// scan ends. The leftover must not replace the tombstone, which identifies the inode at a takeover.
func TestUnlinkBeforeScanEnds(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newWorld(t, 2)
		o := w.openHandle(name(0))
		w.remote(0)
		rec, _ := o.f.Record()
		w.do(marker.Write(w.dir("t-0").FD, backing.UploadedName(name(0)+".deleted"), rec))

		gate := make(chan struct{})
		w.takeOver(func(o *Options) { o.Behind, o.scanGate = true, gate })
		o.rebuilt()
		w.do(w.delete(w.dir("t-0"), name(0)))
		close(gate)
		w.do(w.v.Scanner.Wait(t.Context()))

		w.takeOver(nil)
		o.rebuilt()
		o.want(w.logs[0])
	})
}
