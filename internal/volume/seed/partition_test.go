package seed

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/marker"
)

// described is a partition of two segments, followed by an empty segment.
func described() *bucket.Manifest {
	inc := marker.NewIncarnation()
	m := &bucket.Manifest{Path: "t-0", Incarnation: inc.String(), Next: 30, Empty: []uint64{20}, Files: map[string][]byte{"partition.metadata": []byte("id")}}
	for _, start := range []uint64{0, 10} {
		m.Records = append(m.Records, marker.Marker{Start: start, End: start + 9, Size: 100, MaxTimestamp: 1_600_000_000_000_000, Incarnation: inc, UploadID: marker.NewUploadID()})
	}
	return m
}

func open(t *testing.T, dir string) int {
	t.Helper()
	fd, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Close(fd) })
	return fd
}

// After an error there is no partition, and RemovePartial removes the leftovers of a crash.
func TestPartitionFails(t *testing.T) {
	dir := t.TempDir()
	parent := open(t, dir)
	failure := errors.New("no such object")
	o := Options{Parent: parent, UID: os.Geteuid(), GID: os.Getegid(), Sidecars: func(_ context.Context, i int) (map[string][]byte, error) {
		if i == 1 {
			return nil, failure
		}
		return nil, nil
	}}
	if err := Partition(t.Context(), described(), o); !errors.Is(err, failure) {
		t.Errorf("got %v", err)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
	if err := os.MkdirAll(filepath.Join(dir, hiddenName(), "deeper"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := RemovePartial(parent); err != nil {
		t.Fatal(err)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("left by a crash: %v", left)
	}
}
