package seed

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
	"github.com/tierfs/tierfs/marker"
)

// described is a partition of two segments, followed by an empty segment.
func described() *storefmt.Manifest {
	inc := marker.NewIncarnation()
	m := &storefmt.Manifest{Path: "t-0", Incarnation: inc.String(), Next: 30, Empty: []uint64{20}, Files: map[string][]byte{"partition.metadata": []byte("id")}}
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

func index(context.Context, int) (map[string][]byte, error) {
	return map[string][]byte{".index": []byte("index")}, nil
}

// On each file system, all files that a broker sees exist, belong to the broker, and have the times
// of their records.
func TestPartition(t *testing.T) {
	disktest.Each(t, disktest.Smallest, func(t *testing.T, _ disktest.Kind, dir string) {
		parent, m := open(t, dir), described()
		o := Options{Parent: parent, UID: 12, GID: 34, Sidecars: index}
		if err := Partition(t.Context(), m, o); err != nil {
			t.Fatal(err)
		}
		for name, size := range map[string]int64{
			"00000000000000000000.remote": 128, "00000000000000000010.remote": 128, "00000000000000000010.index": 5, "00000000000000000010.timeindex": 0,
			"00000000000000000020.log": 0, "00000000000000000030.log": 0, "00000000000000000030.index": 0, "partition.metadata": 2,
		} {
			var st unix.Stat_t
			if err := unix.Stat(filepath.Join(dir, "t-0", name), &st); err != nil || st.Size != size || st.Uid != 12 || st.Gid != 34 || st.Mode&0o777 != 0o644 {
				t.Errorf("%s: %+v, %v", name, st, err)
			}
			if name == "00000000000000000010.remote" && st.Mtim.Sec != 1_600_000_000 {
				t.Errorf("it was modified at %v", time.Unix(st.Mtim.Unix()))
			}
		}
		if err := Partition(t.Context(), m, o); !errors.Is(err, ErrExists) {
			t.Errorf("a second time: %v", err)
		}
	})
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
