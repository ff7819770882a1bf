//go:build ci

package fs

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

// TestACLs compares a mount with a native directory on the same disk, on each file system that
// brokers use.
func TestACLs(t *testing.T) {
	disktest.Each(t, disktest.Smallest, func(t *testing.T, _ disktest.Kind, disk string) {
		native := filepath.Join(disk, "native")
		check(t, os.Mkdir(native, 0o755))
		m := mountTest(t, func(c *mountConfig) { c.disk = disk })
		for _, s := range aclSteps {
			want, got := runIn(t, native, s.uid, s.gid, s.script), runIn(t, m.mnt, s.uid, s.gid, s.script)
			if got != want {
				t.Errorf("%s: in the mount\n%s\nnative\n%s", s.what, got, want)
			}
			if got, want := xattrNames(t, m.path("data", "log")), xattrNames(t, filepath.Join(native, "data", "log")); !slices.Equal(got, want) {
				t.Errorf("%s: extended attributes %q, native %q", s.what, got, want)
			}
		}
	})
}
