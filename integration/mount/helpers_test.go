//go:build system

package mount

import (
	"context"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// refuses runs a command that must fail with one line on stderr that says all of these words.
func refuses(t *testing.T, d *daemon.Daemon, args []string, wantOutput ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait.Timeout())
	defer cancel()
	r, err := d.Run(ctx, args...)
	if err != nil {
		t.Fatal(err)
	}
	line := strings.TrimRight(r.Stderr, "\n")
	t.Logf("exit status %d: %s", r.Code, line)
	if (r.Code != 1 && r.Code != 2) || line == "" || strings.Contains(line, "\n") {
		t.Errorf("exit status %d and %d lines on stderr", r.Code, strings.Count(line, "\n")+1)
	}
	for _, word := range wantOutput {
		if !strings.Contains(strings.ToLower(line), strings.ToLower(word)) {
			t.Errorf("the line does not say %q", word)
		}
	}
	if strings.Contains(line, s3test.SecretKey) {
		t.Error("the line shows the secret key")
	}
	if mounted, err := daemon.Mounted(d.Mountpoint()); err != nil || mounted {
		t.Errorf("something is mounted after the refusal (%v)", err)
	}
}
