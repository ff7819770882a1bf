package main

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// A kernel that takes no limit gathers writes only if its own limit is known and fits both disk and memory. A mount that is taken over
// gathers in any case.
func TestCapWithoutMaxBytes(t *testing.T) {
	const share = 64 << 20
	unknown := errors.New("unreadable")
	for name, c := range map[string]struct {
		own, memory int64
		err         error
		takeover    bool
		most        int64
		why         string
	}{
		"small":                {own: 1 << 20, most: 1 << 20},
		"just fits the disk":   {own: share, most: share},
		"too much for it":      {own: share + 1, why: "may keep 64 MiB of dirty pages, which is too much to reserve on this disk"},
		"just fits the memory": {own: 32 << 20, memory: 256 << 20, most: 32 << 20},
		"too much for that":    {own: 32<<20 + 1, memory: 256 << 20, why: "may keep 32 MiB of dirty pages, which is too much for a memory limit of 256 MiB"},
		"unknown":              {err: unknown, why: "unknown: unreadable"},
		"takeover, too much":   {own: 2 * share, memory: share, takeover: true, most: 2 * share},
		"takeover, unknown":    {err: unknown, takeover: true, most: leastDirty},
	} {
		most, why := capWithoutMaxBytes(c.own, c.err, share, c.memory, c.takeover)
		if most != c.most || !strings.Contains(why, c.why) || (why == "") != (c.why == "") {
			t.Errorf("%s: %d, %q; want %d, %q", name, most, why, c.most, c.why)
		}
	}
}

// A mount that falls back to writing through gives the reason in both forms of its status. The cause here is a limit on the size of files,
// which has that effect on every kernel.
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
	if out := w.run("status", w.source).stdout; !strings.Contains(out, "through: "+s.WritesWhy) {
		t.Errorf("the reason is not in:\n%s", out)
	}
}
