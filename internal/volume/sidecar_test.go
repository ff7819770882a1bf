package volume

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/metrics/status"
)

// An upload skips a sidecar file that is not a regular file, and neither fails nor blocks on it.
func TestForeignFilesNextToASegment(t *testing.T) {
	for what, put := range map[string]func(path string) error{
		"pipe":      func(path string) error { return unix.Mkfifo(path, 0o644) },
		"directory": func(path string) error { return os.Mkdir(path, 0o755) },
		"link":      func(path string) error { return os.Symlink("/etc/passwd", path) },
		"socket":    func(path string) error { return unix.Mknod(path, unix.S_IFSOCK|0o600, 0) },
	} {
		runInBubble(t, what, func(t *testing.T) {
			w := newWorld(t, 3)
			start := w.starts[0]
			index := filepath.Join(w.path, "t-0", segment.FormatBaseOffset(start)+".index")
			w.do(os.Remove(index))
			w.do(put(index))
			w.remote(start)
			if rec := w.segment("t-0", start).Record; rec.IndexSize != 0 || w.store.Count("put") != 1 {
				t.Errorf("the index counts with %d bytes; %d PUTs", rec.IndexSize, w.store.Count("put"))
			}
		})
	}
}

// A segment whose marker cannot be created is not uploaded, because the upload would repeat
// forever.
func TestMarkerPathIsTaken(t *testing.T) { bubble(t, testMarkerPathIsTaken) }

func testMarkerPathIsTaken(t *testing.T) {
	w := newWorld(t, 3)
	start := w.starts[0]
	markerPath := filepath.Join(w.path, "t-0", backing.UploadedName(name(start)))
	w.do(os.Mkdir(markerPath, 0o755))
	w.wantRefused(w.upload("t-0", start), status.ReasonMarkerPath)
	if n := w.store.Count("put"); n != 0 || len(w.v.Deletions.Pending()) != 0 {
		t.Errorf("%d PUTs, tombstones %v", n, w.v.Deletions.Pending())
	}
	w.do(os.Remove(markerPath))
	w.remote(start)
}
