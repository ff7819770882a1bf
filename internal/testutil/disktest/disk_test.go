//go:build system

package disktest

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// TestEach checks that every kind of disk has the right file system and size, and is writable.
func TestEach(t *testing.T) {
	magic := map[Kind]int64{Ext4: unix.EXT4_SUPER_MAGIC, XFS: unix.XFS_SUPER_MAGIC, Btrfs: unix.BTRFS_SUPER_MAGIC}
	Each(t, Smallest, func(t *testing.T, kind Kind, path string) {
		var st unix.Statfs_t
		if err := unix.Statfs(path, &st); err != nil {
			t.Fatal(err)
		}
		if st.Type != magic[kind] {
			t.Errorf("type %#x, want %#x", st.Type, magic[kind])
		}
		if size := int64(st.Blocks) * st.Bsize; size < Smallest/2 || size > Smallest {
			t.Errorf("%d bytes, want about %d", size, Smallest)
		}
		if err := os.WriteFile(filepath.Join(path, "file"), []byte("whole"), 0o600); err != nil {
			t.Error(err)
		}
	})
}
