//go:build ci

package iggy

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestFilesOfLaterServers checks that the files of a later server survive a restore, and that the operator
// learns of the untested format and of a file that is too large.
func TestFilesOfLaterServers(t *testing.T) {
	t.Parallel()
	m := newTopic(t, 3500)
	m.wantNoProblem("with the tested format")
	m.stop()
	files := []string{filepath.Join(m.point, "storage-format"), filepath.Join(m.partition(0), "later.file")}
	for _, name := range files {
		m.must(os.WriteFile(name, []byte("IGGY-99\n"), 0o644))
	}
	m.must(os.WriteFile(filepath.Join(m.point, "large"), make([]byte, 1<<20), 0o644))
	wantWarning := func(args ...string) {
		got, err := m.daemon.Run(m.ctx, append(args, m.point)...)
		m.must(err)
		if !strings.Contains(got.Stdout, `"IGGY-99"`) {
			t.Errorf("%s does not name the format: %s%s", args[0], got.Stdout, got.Stderr)
		}
	}
	wantWarning("status")
	wantWarning("doctor", "--config", m.daemon.Config())
	m.must(m.daemon.Stop())
	wantWarning("doctor", "--config", m.daemon.Config())
	m.loseDisk()
	if out := m.tierfs(m.restoreArgs()...); !strings.Contains(out, `"large"`) {
		t.Errorf("the restore does not name the large file: %s", out)
	}
	for _, name := range files {
		if got, err := os.ReadFile(name); err != nil || string(got) != "IGGY-99\n" {
			t.Errorf("%s has %q, %v", name, got, err)
		}
	}
}
