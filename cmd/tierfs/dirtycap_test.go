//go:build system

package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// A mount that falls back to write-through gives the reason in both formats of its status. The
// cause here is a file size limit, which has that effect on every kernel.
func TestStatusSaysWhyWritesGoThrough(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	w := newWorld(t, 1)
	d := w.command()
	limited := exec.Command("/bin/sh", append([]string{"-c", `ulimit -f 16777216 && exec "$0" "$@"`, self}, d.cmd.Args[1:]...)...)
	d.cmd.Path, d.cmd.Args = limited.Path, limited.Args
	w.launch(d).await(t, "msg=mounted", 1)
	s := w.status()
	if s.Writes != through || !strings.Contains(s.WritesWhy, "LimitFSIZE") {
		t.Errorf("writes are %q because %q", s.Writes, s.WritesWhy)
	}
	if out := w.run("status", w.backingDir).stdout; !strings.Contains(out, "through: "+s.WritesWhy) {
		t.Errorf("the reason is not in:\n%s", out)
	}
}
