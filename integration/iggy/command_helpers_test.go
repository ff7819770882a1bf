//go:build system

package iggy

import (
	"os"
	"os/exec"
	"strings"
)

// documented returns the line of docs/iggy.md that begins with prefix, without its indentation.
func (w *world) documented(prefix string) string {
	w.t.Helper()
	page, err := os.ReadFile("../../docs/iggy.md")
	w.must(err)
	for line := range strings.Lines(string(page)) {
		if line = strings.TrimSpace(line); strings.HasPrefix(line, prefix) {
			return line
		}
	}
	w.t.Fatalf("no line of the page begins with %q", prefix)
	return ""
}

// shell runs a command line in the data directory.
func (w *world) shell(line string) {
	w.t.Helper()
	cmd := exec.CommandContext(w.ctx, "sh", "-c", `cd "$0" && `+line, w.config.Dir)
	if out, err := cmd.CombinedOutput(); err != nil {
		w.t.Fatalf("%s: %v: %s", line, err, out)
	}
}

// findings runs a check that must find something, and returns its output.
func (m *mounted) findings(flags ...string) string {
	m.t.Helper()
	found, err := m.daemon.Run(m.ctx, append(append([]string{"check"}, flags...), "--config", m.daemon.Config(), m.point)...)
	m.must(err)
	if found.Code != 1 {
		m.t.Fatalf("the check ends with status %d: %s%s", found.Code, found.Stdout, found.Stderr)
	}
	return found.Stdout
}

// follow runs the command with which a finding ends, in the data directory.
func (w *world) follow(findings, prefix string) {
	w.t.Helper()
	for quoted := range strings.SplitSeq(findings, "`") {
		if strings.HasPrefix(quoted, prefix) {
			w.shell(quoted)
			return
		}
	}
	w.t.Fatalf("no command begins with %q in: %s", prefix, findings)
}
