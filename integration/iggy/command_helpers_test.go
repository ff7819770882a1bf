//go:build system

package iggy

import (
	"context"
	"errors"
	"net/http"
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

// repair unmounts, runs a repair that must leave nothing to be found, and mounts again.
func (m *mounted) repair() {
	m.t.Helper()
	m.must(m.daemon.Stop())
	m.tierfs("check", "--repair", "--config", m.daemon.Config(), m.config.Dir)
	m.must(m.daemon.Start(m.ctx))
}

// serveWithoutStore mounts again and starts the server while the store is
// unreachable. The test fails at the first GET of a segment.
func (m *mounted) serveWithoutStore() {
	m.t.Helper()
	if m.server != nil {
		m.stop()
	}
	m.must(m.daemon.Stop())
	ctx, cancel := context.WithCancelCause(m.ctx)
	defer cancel(nil)
	back := m.store.block(func(r *http.Request) bool {
		if r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, ".log") {
			cancel(errors.New("the startup needs the store: GET " + r.URL.Path + " " + r.Header.Get("Range")))
		}
		return true
	})
	defer back()
	m.must(m.daemon.Start(m.ctx))
	var err error
	m.server, err = launch(m.root, m.config)
	m.must(err)
	m.must(m.server.Serves(ctx))
	m.must(context.Cause(ctx))
}
