package fs

import (
	"fmt"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestMountHints checks that the error says what is missing if a machine or container does not allow
// FUSE mounts.
func TestMountHints(t *testing.T) {
	for err, want := range map[error]string{
		unix.ENOENT: "modprobe fuse", unix.ENODEV: "--device /dev/fuse", unix.ENXIO: "--device /dev/fuse",
		unix.EPERM: "--cap-add SYS_ADMIN", unix.EACCES: "--cap-add SYS_ADMIN",
	} {
		if got := mountHint(fmt.Errorf("open /dev/fuse: %w", err)); !strings.Contains(got, want) {
			t.Errorf("%v: %q does not name %q", err, got, want)
		}
	}
	if got := mountHint(unix.EIO); got != "" {
		t.Errorf("%v: %q", unix.EIO, got)
	}
}
