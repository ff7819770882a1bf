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

	"github.com/tierfs/tierfs/internal/testutil/seedtest"
)

// world is one disk with its log and its cuts.
type world struct {
	dir    string
	writes string     // the mode of the mount
	volume string     // the name of the one that is restored, if any
	random *rand.Rand // chooses the moments of the cuts
	cuts   []cut
	took   time.Duration
	met    map[string]int // number of backing files of each kind found after the cuts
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
	return &world{dir: t.TempDir(), writes: writes, random: seedtest.Rand(t), met: map[string]int{}}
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

// spread makes the given number of cuts, cycling through orders, about spacing log entries apart.
func spread(cuts, spacing int, orders ...string) func(*world) cutter {
	return func(w *world) cutter {
		return func(ctx context.Context, disk *disk, b *broker, store string) error {
			for i := range cuts {
				order, after := orders[i%len(orders)], 1+w.random.IntN(2*spacing)
				if order == atOnce {
					if err := b.ledger.await(ctx, 1+after/6); err != nil {
						return err
					}
				}
				if err := w.cut(ctx, disk, b.ledger, store, order, after); err != nil {
					return err
				}
			}
			return nil
		}
	}
}

func (w *world) cut(ctx context.Context, disk *disk, l *ledger, store, order string, after int) error {
	return disk.still(ctx, order, after, func(entries int) error { return w.take(entries, l, store) })
}

// shares are the fractions of unflushed writes that survive.
var shares = []float64{0.5, 0, 1, 0.9, 0.1}

// replay builds the images of all cuts in sequence, and calls f with the violations in each. f
// reports whether to continue.
func (w *world) replay(t *testing.T, images int, deaf bool, f func(name string, wrong []string) bool) {
	t.Helper()
	h, err := newHistory(w.path("disk"))
	if err != nil {
		t.Fatal(err)
	}
	defer h.close()
	for i, c := range w.cuts {
		if deaf && h.deafAt == 0 {
			h.deafAt = c.entries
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

// counts of cuts of each kind, and of images of each.
func counts() (cuts, images int) {
	if soak() {
		return 120, 4
	}
	return 10, 1
}

// TestPowerCut checks the durability guarantee in each write mode.
func TestPowerCut(t *testing.T) {
	cuts, images := counts()
	for _, writes := range []string{"through", "writeback"} {
		t.Run(writes, func(t *testing.T) {
			t.Run("busy", func(t *testing.T) {
				w := record(t, tierfs, writes, busy, spread(cuts, 450, withFlush, atEntry, atOnce))
				w.holds(t, images)
				for sort := range sorts {
					// These kinds are too short-lived to be required.
					if w.met[sort] == 0 && sort != "unwritten" && sort != "intent" && sort != "renamed" {
						t.Errorf("no cut has left a file of the sort %s", sort)
					}
				}
			})
			t.Run("quiet", func(t *testing.T) {
				w := record(t, tierfs, writes, quiet, spread(cuts, 60, beforeFlush))
				w.holds(t, images)
			})
		})
	}
}

// holds fails the test for each image with a violation.
func (w *world) holds(t *testing.T, images int) {
	t.Helper()
	looked, began := 0, time.Now()
	w.replay(t, images, false, func(name string, wrong []string) bool {
		looked++
		if len(wrong) > 0 {
			t.Errorf("%s:\n%s", name, strings.Join(wrong, "\n"))
		}
		return true
	})
	last := w.cuts[len(w.cuts)-1]
	t.Logf("recorded in %v: %d entries and %d promises; %d images of %d cuts in %v had %v",
		w.took, last.entries, last.ledger.acks, looked, len(w.cuts), time.Since(began), w.met)
}

// found returns the first violation.
func (w *world) found(t *testing.T, deaf bool) (first string) {
	t.Helper()
	w.replay(t, 1, deaf, func(name string, wrong []string) bool {
		if len(wrong) > 0 {
			first = name + ": " + wrong[0]
		}
		return first == ""
	})
	return first
}

// TestSeesLies tests the harness itself. It must detect a disk that loses flushed writes, and a
// tierfs that acknowledges an fsync without performing it.
func TestSeesLies(t *testing.T) {
	t.Run("disk", func(t *testing.T) {
		w := record(t, tierfs, "through", busy, spread(3, 300, withFlush))
		if first := w.found(t, true); first == "" {
			t.Error("nobody has noticed")
		} else {
			t.Log(first)
		}
	})
	t.Run("tierfs", func(t *testing.T) {
		w := record(t, lying(t), "through", busy, func(w *world) cutter {
			return func(ctx context.Context, disk *disk, b *broker, store string) error {
				for range 3 { // the disk's log has few entries now
					if err := errors.Join(b.ledger.await(ctx, 60), w.cut(ctx, disk, b.ledger, store, atOnce, 0)); err != nil {
						return err
					}
				}
				return nil
			}
		})
		if first := w.found(t, false); first == "" {
			t.Error("nobody has noticed")
		} else {
			t.Log(first)
		}
	})
}

// lying is a tierfs whose calls of fsync and fdatasync do nothing, and succeed.
//
// Only the mount runs under strace, because other commands are killed when the load ends. While
// strace starts, it forks children that pause or stop until strace kills them. If strace is killed
// first, such a child keeps the command's output open, and the test waits for that output forever.
func lying(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "lying")
	script := fmt.Sprintf(`#!/bin/sh
[ "$1" = mount ] || exec %[1]q "$@"
exec strace -D -f -qq -o /dev/null -e trace=fsync,fdatasync -e inject=fsync,fdatasync:retval=0 %[1]q "$@"
`, tierfs)
	if err := os.WriteFile(path, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}
