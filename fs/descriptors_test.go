//go:build system

package fs

import (
	"log/slog"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestNoDescriptors checks that the log says what to do when no file can be opened, and says it
// once.
func TestNoDescriptors(t *testing.T) {
	for errno, remedy := range map[unix.Errno]string{unix.EMFILE: "LimitNOFILE", unix.ENFILE: "fs.file-max"} {
		f := unmounted(t)
		var log strings.Builder
		f.log = slog.New(slog.NewTextHandler(&log, nil))
		for range 3 {
			if got := f.status("open", nil, &os.PathError{Op: "open", Path: "x", Err: errno}); unix.Errno(got) != errno {
				t.Errorf("got %v", got)
			}
		}
		if strings.Count(log.String(), "\n") != 1 || !strings.Contains(log.String(), remedy) {
			t.Errorf("%v: the log says %q", errno, log.String())
		}
	}
}
