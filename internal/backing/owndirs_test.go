package backing

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/segment"
)

// The broker's user can rename a directory of root's, and must not get it changed or removed so.
func TestForeignDirectoryWithReservedName(t *testing.T) {
	for _, name := range []string{StateDir, packingName, segment.FormatBaseOffset(0) + guardName} {
		t.Run(name, func(t *testing.T) {
			w := newTree(t)
			w.do(os.RemoveAll(filepath.Join(w.path, name)))
			files := []string{name + "/README", name + "/state/notes"}
			for _, file := range files {
				w.write(file, "private")
			}

			if err := errors.Join(Guard(w.root, "tierfs"), Unpack(w.root)); !errors.Is(err, errForeignDir) {
				t.Errorf("a mount got %v", err)
			}
			if _, err := HandBack(t.Context(), w.root); !errors.Is(err, errForeignDir) {
				t.Errorf("an unmount got %v", err)
			}

			for _, file := range files {
				if content, err := os.ReadFile(filepath.Join(w.path, file)); string(content) != "private" {
					t.Errorf("%s has %q, %v", file, content, err)
				}
			}
		})
	}
}

// A directory stays recognizable after each step of its removal, also with an operator's file in it.
func TestInterruptedRemoval(t *testing.T) {
	w := newTree(t)
	w.write(".tierfs/volume.bak", "")
	state := openTest(t, filepath.Join(w.path, StateDir))
	entries, err := ownEntries(state, StateDir)
	w.do(err)

	for _, entry := range entries {
		w.do(removeAll(state, entry))
		w.do(checkOwnDir(w.root, StateDir))
	}
	w.do(unix.Rmdir(filepath.Join(w.path, StateDir)))
}

func TestGuardWithoutReadme(t *testing.T) {
	w := newTree(t)
	w.do(Guard(w.root, "tierfs"))
	w.do(SaveState(w.root))
	guard, err := findGuard(w.root)
	w.do(err)

	w.do(os.Remove(filepath.Join(w.path, guard, guardReadme)))
	w.do(Guard(w.root, "tierfs"))
}
