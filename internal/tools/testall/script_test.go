//go:build ci

package testall

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// jobs replaces scripts/test-jobs.sh. A job logs its name, and runs build/NAME.sh once if that exists.
const jobs = `#!/bin/sh -e
if [ "$1" = list ]; then
	printf '%s\n' 'one 1 make lint' 'one 1 test a' 'two 1 test b' 'two 1 test c'
	test ! -e build/broken-list
	exit
fi
echo "$2" >>build/ran
if [ -e "build/$2.sh" ]; then
	mv "build/$2.sh" build/once
	. build/once
fi
`

const setUp = `git init -q && mkdir a b c build scripts && echo /build >.gitignore &&
	touch a/a.go a/a_test.go b/b_test.go c/c_test.go && git add . &&
	cp "$SCRIPT" scripts && printf %s "$JOBS" >scripts/test-jobs.sh && chmod +x scripts/*`

// A step is a shell command, in which run calls the script.
type step struct {
	command string
	ran     string // the jobs, in their order
	status  int
	prints  string
}

func TestScript(t *testing.T) {
	const all = "lint a b c"
	for name, steps := range map[string][]step{
		"parts add up": {
			{"run two", "b c", 0, "but not all others"},
			{"run --status", "", 1, "NOT PASSED on this tree: 2 "},
			{"run two,one", "lint a", 0, "all parts have passed"},
			{"git add . && touch a/a.go && run", "", 0, "all parts have passed"},
		},
		"failures run first": {
			{"echo false >build/b.sh && run", all, 1, "failed in its last run: test b (part two)"},
			{"echo false >build/b.sh && run", "b", 1, "NOT PASSED"},
			{"run one", "", 0, "but not all others"},
			{"echo fix >a/a.go && run", "b lint a c", 0, ""},
		},
		"an interruption": {
			{"echo 'kill -INT 0' >build/c.sh && run two,one", "b c", 1, "NOT PASSED on this tree: 3 "},
			{"echo 'kill -TERM 0' >build/a.sh && run", "lint a", 1, "NOT PASSED on this tree: 2 "},
			{"echo 'kill -KILL 0' >build/c.sh && run", "a c", -1, ""},
			{"run", "c", 0, ""},
		},
		"a test file concerns its package and the readers of source": {
			{`echo 'Glob("../*/*.go")' >c/c_test.go && run`, all, 0, ""},
			{"echo fix >b/b_test.go && run", "lint b c", 0, ""},
		},
		"other changes concern every job": {
			{"run", all, 0, ""},
			{"touch 'new page.md' && run", all, 0, ""},
			{"chmod +x a/a.go && run", all, 0, ""},
			{"rm a/a.go && run", all, 0, ""},
			{"GOFLAGS=-short run", all, 0, ""},
			{"GOFLAGS=-short TIERFS_SOAK=1 run", all, 0, ""},
		},
		"an edit during the run": {
			{"echo 'echo edit >a/a.go; : >a/a.go' >build/b.sh && run", all, 1, "not counted"},
			{"echo 'echo edit >a/a_test.go' >build/c.sh && run", "b c", 1, "NOT PASSED"},
			{"run", "lint a", 0, ""},
		},
		"bad input": {
			{"run one,three", "", 2, "the parts are: one two"},
			{"run ' '", "", 2, "unknown part"},
			{"touch build/broken-list && run", "", 1, ""},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			step{command: setUp}.check(t, dir)

			for _, s := range steps {
				s.check(t, dir)
			}
		})
	}
}

func (s step) check(t *testing.T, dir string) {
	t.Helper()
	script, err := filepath.Abs("../../../scripts/test-all.sh")
	if err != nil {
		t.Fatal(err)
	}

	// A suite that runs in the background ignores SIGINT, and the script would inherit that.
	const define = `run() { exec env --default-signal=INT scripts/test-all.sh "$@"; }; `
	cmd := exec.CommandContext(t.Context(), "bash", "-c", define+s.command)
	cmd.Dir = dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "TMPDIR=" + t.TempDir(), "SCRIPT=" + script, "JOBS=" + jobs}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // "kill 0" must reach only this step
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != s.status || !strings.Contains(string(out), s.prints) {
		t.Fatalf("%s: got %v, want the status %d and %q in:\n%s", s.command, err, s.status, s.prints, out)
	}

	log := filepath.Join(dir, "build/ran")
	ran, _ := os.ReadFile(log) // the first step creates it below
	if got := strings.Join(strings.Fields(string(ran)), " "); got != s.ran {
		t.Fatalf("%s ran %q, want %q:\n%s", s.command, got, s.ran, out)
	}

	if err := os.WriteFile(log, nil, 0o644); err != nil {
		t.Fatal(err)
	}
}
