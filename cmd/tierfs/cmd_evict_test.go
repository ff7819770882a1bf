//go:build ci

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

func stayedSegments(r report.Eviction) map[string]int64 {
	counts := map[string]int64{}
	for _, s := range r.Stayed {
		counts[s.Reason] = s.Segments
	}
	return counts
}

// TestEvictExplains: a dry run evicts nothing and predicts the real run, and both give reasons.
func TestEvictExplains(t *testing.T) {
	w := newWorld(t, 4)
	w.write("recovery-point-offset-checkpoint", []byte("0\n1\norders 0 80\n")) // after two segments
	w.mount()
	out := w.must("evict", w.backingDir)
	for _, want := range []string{"evicted 0 segments", "stayed local: 3 segments, ", "(local retention)", "Use --all", "stayed local: 1 segment, "} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is not in:\n%s", want, out)
		}
	}
	if out := w.must("evict", "--all", "--dry-run", w.backingDir); !strings.Contains(out, "would evict 2 segments") {
		t.Errorf("got %s", out)
	}
	plan, _ := decoded[report.Eviction](w, 0, "evict", "--all", "--dry-run", w.backingDir)
	if n := w.status().Segments["remote"]; n != 0 || !plan.DryRun {
		t.Errorf("a dry run has evicted %d segments: %+v", n, plan)
	}
	done, _ := decoded[report.Eviction](w, 0, "evict", "--all", w.backingDir)
	for _, r := range []report.Eviction{plan, done} {
		diff := cmp.Diff(map[string]int64{"active": 1, "recovery point": 1}, stayedSegments(r))
		if diff != "" || r.Evicted != 2 || r.Uploaded+r.UploadedBefore != 3 {
			t.Errorf("%+v\n%s", r, diff)
		}
	}
	w.stop()
}

// TestEvictFailsWithItsUploads: a store that refuses uploads is an error, which names the cause.
func TestEvictFailsWithItsUploads(t *testing.T) {
	w := newWorld(t, 1)
	if err := unix.Mount(w.store, w.store, "", unix.MS_BIND, ""); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(w.store, unix.MNT_DETACH) })
	w.mount()
	w.must("evict", "--all", w.backingDir) // waits until the volume is claimed
	w.makeReadOnly(w.store)
	if err := os.WriteFile(filepath.Join(w.backingDir, "orders-0/00000000000000000040.log"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	r, stderr := decoded[report.Eviction](w, 1, "evict", "--all", w.backingDir)
	if stayedSegments(r)["upload fails"] != 1 || r.Cause == "" || !strings.Contains(stderr, r.Cause) {
		t.Errorf("%+v: %s", r, stderr)
	}
	if plan, _ := decoded[report.Eviction](w, 0, "evict", "--all", "--dry-run", w.backingDir); plan.Evicted != 0 {
		t.Errorf("%+v", plan)
	}
}

// makeReadOnly remounts the mount point of the store. That fails while the daemon is writing a
// heartbeat or a status summary.
func (w *world) makeReadOnly(point string) {
	w.t.Helper()
	var err error
	wait.Eventually(w.t, "the store to have no writer", func() bool {
		err = unix.Mount("", point, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY, "")
		return err != unix.EBUSY
	})
	if err != nil {
		w.t.Fatal(err)
	}
}

func TestEvictFailsWithUnreadableFiles(t *testing.T) {
	for file, want := range map[string]string{
		"recovery-point-offset-checkpoint": "checkpoints cannot be read",
		"orders-0/.tierfs-partition":       ".tierfs-partition cannot be read",
	} {
		t.Run(filepath.Base(file), func(t *testing.T) {
			w := newWorld(t, 2)
			w.write(file, []byte("garbage"))
			w.mount()
			w.fails(1, []string{want}, "evict", "--all", w.backingDir)
		})
	}
}
