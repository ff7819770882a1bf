package main

import (
	"bufio"
	"os"
	"os/exec"
	"regexp"
	"testing"

	"github.com/tierfs/tierfs/cmd/tierfs/report"
)

func replaceFile(t *testing.T, name string, content []byte) {
	t.Helper()
	must(t, os.WriteFile(name+"~", content, 0o600))
	must(t, os.Rename(name+"~", name))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// keepOpen starts a process that runs a script on a file and keeps the file open.
func keepOpen(t *testing.T, script, file string) int {
	t.Helper()
	return keepOpenWith(t, exec.Command("/bin/sh", "-c", script, "sh", file))
}

// keepOpenWith is like keepOpen for any command that prints "ready" and exits at the end of its
// input.
func keepOpenWith(t *testing.T, cmd *exec.Cmd) int {
	t.Helper()
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		in.Close()
		if err := cmd.Wait(); err != nil {
			t.Error(err)
		}
	})
	if line, err := bufio.NewReader(out).ReadString('\n'); err != nil || line != "ready\n" {
		t.Fatalf("got %q, %v", line, err)
	}
	return cmd.Process.Pid
}

// Values of mount.writes, and of the field in the status.
const (
	through   = "through"
	writeback = "writeback"
)

// withoutProgress removes the progress lines, which a command prints if the machine is slow.
func withoutProgress(stderr string) string {
	return regexp.MustCompile(`(?m)^`+report.ProgressPrefix+`.*\n`).ReplaceAllString(stderr, "")
}
