//go:build ci

package volume

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// TestCrash interrupts each operation before and after each of its durable steps, and reopens the
// volume. Every segment must be complete and correct, and after the grace period the store must
// have exactly the referenced objects.
func TestCrash(t *testing.T) {
	for _, op := range append(operations(), mutations()...) {
		t.Run(op.name, func(t *testing.T) { crashEverywhere(t, op, func(t *testing.T) *world { return newWorld(t, 3) }) })
	}
}

// TestCrashAfterAccident does the same for the changes of a sealed segment, and for its examination
// and repair. The segment must also keep its object, and a repair must bring its bytes back.
func TestCrashAfterAccident(t *testing.T) {
	for _, op := range accidents() {
		t.Run(op.name, func(t *testing.T) { crashKeepingObject(t, op, func(t *testing.T) *world { return newWorld(t, 3) }) })
	}
}

// The mount that passes the marker of a remote segment to its local twin can crash too.
func TestCrashWhileMarkerPassesToTwin(t *testing.T) {
	for _, step := range []string{"boot:pass", "boot:pass:done", "boot:twin", "boot:twin:done"} {
		runInBubble(t, step, func(t *testing.T) {
			w := newWorld(t, 3)
			withTwin(remoteOnly)(w)

			// The scan runs in other goroutines, which cannot panic. Take a copy of the disk instead.
			image := filepath.Join(t.TempDir(), "image")
			w.step = func(s string) {
				if s == step {
					if out, err := exec.Command("cp", "-a", filepath.Join(w.path, "t-0"), image).CombinedOutput(); err != nil {
						t.Errorf("cp: %v: %s", err, out)
					}
				}
			}
			w.open()
			w.close()
			w.do(os.RemoveAll(filepath.Join(w.path, "t-0")))
			w.do(os.Rename(image, filepath.Join(w.path, "t-0")))

			w.reopen()
			w.wantRepairable(swapped, firstLog(w))
		})
	}
}
