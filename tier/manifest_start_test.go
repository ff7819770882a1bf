package tier

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// The time is that of the last removal of a file, rounded up.
func TestUnchangedSince(t *testing.T) {
	path := t.TempDir()
	dir, err := unix.Open(path, unix.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(dir)
	if err := os.WriteFile(filepath.Join(path, "segment"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	before := time.Now()
	if err := os.Remove(filepath.Join(path, "segment")); err != nil {
		t.Fatal(err)
	}
	if got := unchangedSince(dir); got < before.Unix() || got > time.Now().Unix()+1 {
		t.Errorf("got %d for a removal at %d", got, before.Unix())
	}
}
