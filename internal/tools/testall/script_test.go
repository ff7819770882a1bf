//go:build ci

package testall

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// jobs replaces scripts/test-jobs.sh. A job logs its name, and then runs $FAULT if $VICTIM is its name.
const jobs = `#!/bin/sh -e
if [ "$1" = list ]; then
	printf '%s\n' 'one 1 make lint' 'one 1 test a' 'two 1 test b' 'background 1 test c' 'quiet 1 test d'
	test "$VICTIM" != list
	exit
fi
echo "$2" >>ran
if [ "$VICTIM" = "$2" ]; then eval "$FAULT"; fi
`

func TestScript(t *testing.T) {
	script, err := os.ReadFile("../../../scripts/test-all.sh")
	if err != nil {
		t.Fatal(err)
	}

	for name, c := range map[string]struct {
		parts, victim, fault string

		ran    string // sorted
		status int
		prints string
	}{
		"all parts":                {ran: "a b c d lint", prints: "== passed"},
		"some parts":               {parts: "two,background", ran: "b c", prints: "== passed"},
		"a failure":                {victim: "a", fault: "false", ran: "a b c d lint", status: 1, prints: "failed: test a (part one)"},
		"a failure in background":  {victim: "c", fault: "false", ran: "a b c d lint", status: 1, prints: "failed: test c"},
		"a job without a result":   {parts: "two", victim: "b", fault: "kill -KILL $PPID", ran: "b", status: 1, prints: "NOT PASSED"},
		"the background's policy":  {parts: "background", victim: "c", fault: "chrt -p $$", ran: "c", prints: "SCHED_IDLE"},
		"an interruption":          {parts: "one,two", victim: "a", fault: "kill -INT 0", ran: "a lint", status: 130},
		"the quiet part is first":  {parts: "background,quiet", victim: "c", fault: "grep -q d ran", ran: "c d", prints: "== passed"},
		"an unknown part":          {parts: "one,three", status: 2, prints: "the parts are: one two background quiet"},
		"a blank part":             {parts: " ", status: 2, prints: "unknown part"},
		"the list of jobs is lost": {victim: "list", status: 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			err := errors.Join(
				os.Mkdir(filepath.Join(dir, "scripts"), 0o755),
				os.WriteFile(filepath.Join(dir, "test-all.sh"), script, 0o644),
				os.WriteFile(filepath.Join(dir, "test-jobs.sh"), []byte(jobs), 0o644),
			)
			if err != nil {
				t.Fatal(err)
			}

			// A file that this process has written may be busy in another test's child, so the shell installs the
			// scripts. A suite that runs in the background ignores SIGINT, and the script would inherit that.
			const run = `install *.sh scripts && exec env --default-signal=INT scripts/test-all.sh "$0"`
			cmd := exec.CommandContext(t.Context(), "bash", "-c", run, c.parts)
			cmd.Dir = dir
			cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "TMPDIR=" + t.TempDir(), "VICTIM=" + c.victim, "FAULT=" + c.fault}
			cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // "kill 0" must reach only this run

			out, err := cmd.CombinedOutput()
			if cmd.ProcessState.ExitCode() != c.status || !strings.Contains(string(out), c.prints) {
				t.Errorf("got %v, want the status %d and %q in:\n%s", err, c.status, c.prints, out)
			}

			ran, _ := os.ReadFile(filepath.Join(dir, "ran")) // it is missing if no job has run
			if got := strings.Join(slices.Sorted(strings.FieldsSeq(string(ran))), " "); got != c.ran {
				t.Errorf("ran %q, want %q:\n%s", got, c.ran, out)
			}
		})
	}
}
