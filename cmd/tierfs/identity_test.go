package main

import (
	"slices"
	"strings"

	"github.com/tierfs/tierfs/metrics/status"
)

// hasProblem reports whether the mount's status has a problem.
func (w *world) hasProblem(code string) bool {
	return slices.ContainsFunc(w.status().Problems, func(p status.Problem) bool { return p.Code == code })
}

// wantOutput runs a command, and checks its exit status and its output on both streams.
func (w *world) wantOutput(code int, words string, args ...string) {
	w.t.Helper()
	r := w.run(args...)
	for word := range strings.SplitSeq(words, "|") {
		if r.code != code || !strings.Contains(r.stdout+r.stderr, word) {
			w.t.Errorf("tierfs %q: want status %d and %q, got %+v", args, code, word, r)
		}
	}
}
