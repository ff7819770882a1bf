package fs

import (
	"fmt"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestRemedies guards that a machine or container that lets nobody mount is told what it lacks.
func TestRemedies(t *testing.T) {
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
