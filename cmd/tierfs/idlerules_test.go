//go:build ci

package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

// The log, status, reload and evict warn about a pattern that matches nothing, and still succeed.
func TestUnmatchedPatternsWarn(t *testing.T) {
	w := newWorld(t, 2)
	file := filepath.Join(t.TempDir(), "tierfs.toml")
	rule := func(name string) {
		replaceFile(t, file, fmt.Appendf(nil, "[[retention.topic]]\nname = %q\ntiered_storage = false\n", name))
	}
	wantOutput := func(want string, args ...string) {
		t.Helper()
		if r := w.run(append(args, w.backingDir)...); r.code != 0 || !strings.Contains(r.stdout+r.stderr, want) {
			t.Errorf("%s: exit status %d, and no %q in\n%s%s", args, r.code, want, r.stdout, r.stderr)
		}
	}
	rule("ordres")
	w.mount("--config", file)
	w.daemon.await(t, "a topic rule has no effect", 1)
	wantOutput(`"ordres" in [[retention.topic]] matches no topic (did you mean "orders"?)`, "status")
	rule("orders.*")
	wantOutput(`did you mean "orders*"?`, "reload")
	w.daemon.await(t, "a topic rule has no effect", 2)
	wantOutput(`no topic matches "nosuch*"`, "evict", "--topic", "nosuch*")
	w.fails(1, []string{`each of ["a" "b"]`}, "evict", "--topic", "a|b", w.backingDir)
	replaceFile(t, file, []byte("[[retention.topic]]\nname = '*'\nlocal_retention_size = 50\n[[retention.topic]]\nname = 'orders'\n"))
	wantOutput(`put it before the rule for "*"`, "reload")
	wantOutput(`write "50 GiB"`, "reload")
	rule("orders")
	if r := w.run("reload", w.backingDir); r.stderr != "" || len(w.status().IdleRules) > 0 {
		t.Errorf("a rule that matches is reported: %s", r.stderr)
	}
	w.stop()
}
