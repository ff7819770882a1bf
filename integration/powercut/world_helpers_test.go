//go:build system

package powercut

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/internal/testutil/seedtest"
)

// onEmptyBackingDir durably creates an empty backing directory on the disk, and returns a daemon for it
// that is not started.
func (w *world) onEmptyBackingDir(disk *disk, store string) (*daemon.Daemon, error) {
	if err := errors.Join(os.Mkdir(filepath.Join(disk.Point, "data"), 0o755), syncfs(disk.Point)); err != nil {
		return nil, err
	}
	return newDaemon(tierfs, w.path("tierfs"), disk.Point, store, w.writes)
}

// cutAtFlushes cuts the power before the flushes that occur while work runs. The ledger has what must
// survive these cuts.
func (w *world) cutAtFlushes(ctx context.Context, disk *disk, l *ledger, store string, work func() error) (err error) {
	ended := make(chan error, 1)
	watch, stop := context.WithCancel(ctx)
	go func() {
		defer stop()
		ended <- work()
	}()
	for watch.Err() == nil && err == nil {
		err = w.cut(watch, disk, l, store, beforeFlush, 0)
	}
	if watch.Err() != nil { // no further flush has come
		err = nil
	}
	return errors.Join(err, <-ended)
}

// world is one disk with its log and its cuts.
type world struct {
	dir       string
	writes    string     // the mode of the mount
	volume    string     // the name of the one that is restored, if any
	random    *rand.Rand // chooses the moments of the cuts
	cuts      []cut
	took      time.Duration
	kindsSeen map[string]int // number of backing files of each kind found after the cuts
}

// cutter makes cuts while a broker works.
type cutter func(ctx context.Context, d *disk, b *broker, store string) error

// record runs a broker on a mount until all cuts are made, and then tears everything down. A broker
// error fails the test.
func record(t *testing.T, binary, writes string, pace pace, cut func(*world) cutter) *world {
	t.Helper()
	w := newWorld(t, writes)
	err := w.onDisk(t.Context(), func(disk *disk, store string) error { return w.work(t, disk, binary, store, pace, cut(w)) })
	if err != nil {
		t.Fatal(err)
	}
	return w
}

func newWorld(t *testing.T, writes string) *world {
	return &world{dir: t.TempDir(), writes: writes, random: seedtest.Rand(t), kindsSeen: map[string]int{}}
}

// onDisk calls f with the world's disk, mounted, and an empty store.
func (w *world) onDisk(ctx context.Context, f func(disk *disk, store string) error) error {
	dir, point, store := w.path("disk"), w.path("point"), w.path("store")
	for _, dir := range []string{dir, point, store} {
		if err := os.Mkdir(dir, 0o755); err != nil {
			return err
		}
	}
	disk, err := newDisk(ctx, dir, point)
	if err != nil {
		return err
	}
	began := time.Now()
	err = f(disk, store)
	w.took = time.Since(began)
	return errors.Join(err, disk.Close())
}

func (w *world) path(name string) string { return filepath.Join(w.dir, name) }

// work lets the broker work. The disk is mounted.
func (w *world) work(t *testing.T, disk *disk, binary, store string, pace pace, cut cutter) (err error) {
	if err := os.Mkdir(filepath.Join(disk.Point, "data"), 0o755); err != nil {
		return err
	}
	tierfs, err := newDaemon(binary, w.path("tierfs"), disk.Point, store, w.writes)
	if err != nil {
		return err
	}
	defer func() {
		err = errors.Join(err, tierfs.Close())
		if err != nil {
			t.Logf("tierfs:\n%s", tierfs.Log().Tail(30))
		}
	}()
	if err := tierfs.Start(t.Context()); err != nil {
		return err
	}
	if err := syncfs(disk.Point); err != nil { // so that the volume exists at every cut
		return err
	}
	b := &broker{
		view: &view{tierfs.Mountpoint(), newLedger()}, daemon: tierfs, pace: pace, offsets: map[string]uint64{}, rolled: make(chan struct{}, 1),
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() {
		defer cancel()
		ended <- b.run(ctx)
	}()
	err = cut(ctx, disk, b, store)
	cancel()
	return errors.Join(err, <-ended)
}

func (w *world) cut(ctx context.Context, disk *disk, l *ledger, store, order string, after int) error {
	return disk.whileFrozen(ctx, order, after, func(entries int) error { return w.take(entries, l, store) })
}

// shares are the fractions of unflushed writes that survive.
var shares = []float64{0.5, 0, 1, 0.9, 0.1}

// replay builds the images of all cuts in sequence, and calls f with the violations in each. f
// reports whether to continue.
func (w *world) replay(t *testing.T, images int, deaf bool, f func(name string, wrong []string) bool) {
	t.Helper()
	h, err := newReplayer(w.path("disk"))
	if err != nil {
		t.Fatal(err)
	}
	defer h.close()
	for i, c := range w.cuts {
		if deaf && h.ignoreFlushesAfter == 0 {
			h.ignoreFlushesAfter = c.entries
		}
		if err := h.goTo(c.entries); err != nil {
			t.Fatal(err)
		}
		for k := range images {
			kept := shares[(i+k)%len(shares)]
			if deaf || c.bare {
				kept = 0
			}
			name := fmt.Sprintf("cut %d after %d entries, %d of them open, %v kept", i, c.entries, len(h.open), kept)
			dir := w.path(fmt.Sprintf("cut-%d-%d", i, k))
			if err := os.Mkdir(dir, 0o755); err != nil {
				t.Fatal(err)
			}
			image := filepath.Join(dir, "image")
			if err := h.image(image, uint64(k), kept); err != nil {
				t.Fatal(err)
			}
			wrong, err := w.after(t.Context(), image, c)
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			more := f(name, wrong)
			if err := os.RemoveAll(dir); err != nil {
				t.Fatal(err)
			}
			if !more {
				return
			}
		}
	}
}

// checkImages fails the test for each image with a violation.
func (w *world) checkImages(t *testing.T, images int) {
	t.Helper()
	checked, began := 0, time.Now()
	w.replay(t, images, false, func(name string, wrong []string) bool {
		checked++
		if len(wrong) > 0 {
			t.Errorf("%s:\n%s", name, strings.Join(wrong, "\n"))
		}
		return true
	})
	last := w.cuts[len(w.cuts)-1]
	t.Logf("recorded in %v: %d entries and %d promises; %d images of %d cuts in %v had %v",
		w.took, last.entries, last.ledger.acks, checked, len(w.cuts), time.Since(began), w.kindsSeen)
}
