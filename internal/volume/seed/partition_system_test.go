//go:build system

package seed

import (
	"context"
	"errors"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

func index(context.Context, int) (map[string][]byte, error) {
	return map[string][]byte{".index": []byte("index")}, nil
}

// On each file system, all files that a broker sees exist, belong to the broker, and have the times
// of their records.
func TestPartition(t *testing.T) {
	disktest.Each(t, disktest.Smallest, func(t *testing.T, _ disktest.Kind, dir string) {
		parent, m := open(t, dir), described()
		o := Options{Parent: parent, UID: 12, GID: 34, BrokerMode: 0o644, Sidecars: index}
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

// A broker that writes to its log directory through the group must be able to write to the new files.
func TestPartitionInheritsWritePermissions(t *testing.T) {
	for _, c := range []struct {
		owner          int
		rootMode, want uint32
	}{
		{12, 0o755, 0},
		{12, 0o770, 0o020},
		{12, 0o777, 0},
		{12, unix.S_ISGID | 0o775, 0o020},
		{0, 0o777, 0o022},
	} {
		dir := t.TempDir()
		o := Options{Parent: open(t, dir), UID: c.owner, GID: 34, RootMode: c.rootMode, Sidecars: index}
		if err := Partition(t.Context(), described(), o); err != nil {
			t.Fatal(err)
		}

		for _, name := range []string{"t-0", "t-0/00000000000000000030.log"} {
			var st unix.Stat_t
			err := unix.Stat(filepath.Join(dir, name), &st)
			if err != nil || st.Mode&0o022 != c.want {
				t.Errorf("%s below the mode %o of user %d has the mode %o, %v", name, c.rootMode, c.owner, st.Mode, err)
			}
		}
	}
}

func TestModes(t *testing.T) {
	for _, c := range []struct {
		options   Options
		file, dir uint32
	}{
		{Options{UID: 12, RootMode: 0o755, BrokerMode: 0o644}, 0o644, 0o755},
		{Options{UID: 12, RootMode: 0o755, BrokerMode: 0o600}, 0o600, 0o700},
		{Options{UID: 12, RootMode: 0o755}, 0o640, 0o750},
		{Options{UID: 12, RootMode: 0o770, BrokerMode: 0o600}, 0o660, 0o770}, // the broker may need the group
		{Options{UID: 12, RootMode: 0o755, BrokerMode: 0o4511}, 0o600, 0o700},
	} {
		dir, o := t.TempDir(), c.options
		o.Parent, o.Sidecars = open(t, dir), index
		if err := Partition(t.Context(), described(), o); err != nil {
			t.Fatal(err)
		}

		for name, want := range map[string]uint32{"t-0": c.dir, "t-0/00000000000000000010.remote": c.file} {
			var st unix.Stat_t
			if err := unix.Stat(filepath.Join(dir, name), &st); err != nil || st.Mode&0o7777 != want {
				t.Errorf("%+v: %s has the mode %o, %v", c.options, name, st.Mode, err)
			}
		}
	}
}
