//go:build ci

package main

import (
	"os"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/serial"
	"github.com/tierfs/tierfs/metrics/health"
)

// TestReadOnlySys: doctor warns about a read-only /sys before a mount, and status and doctor warn
// once each about a mount that has one. The commands run in a mount namespace of their own.
func TestReadOnlySys(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	w := newWorld(t, 1)
	const script = `set -e
mount -o remount,bind,ro /sys
"$0" doctor --store "$2" "$1"
echo ---
"$0" mount --background --log-file "$3" --store "$2" "$1" 2>&1 | grep -c "/sys is read-only"
trap '"$0" unmount "$1"' EXIT
"$0" status "$1"
echo ---
"$0" doctor --store "$2" "$1"
echo ---
mount -o remount,bind,rw /sys # the mount is still in write-through mode
"$0" status "$1"`
	cmd := serial.Unshare(t.Context(), "", "sh", "-c", script, self, w.backingDir, "fs:"+w.store, t.TempDir()+"/log")
	cmd.Env = append(os.Environ(), asProgram+"=1")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v:\n%s", err, out)
	}
	want := health.ReadOnlySys()
	for part := range strings.SplitSeq(string(out), "---\n") {
		if strings.Count(part, want.Problem) != 1 || !strings.Contains(part, want.Fix) {
			t.Errorf("want one warning with its fix:\n%s", part)
		}
	}
	if out := w.must("doctor", "--store", "fs:"+w.store, w.backingDir); strings.Contains(out, want.Problem) {
		t.Errorf("with a writable /sys:\n%s", out)
	}
}
