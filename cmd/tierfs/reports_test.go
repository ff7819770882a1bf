package main

import (
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/mountinfo"
)

// check and plant choose the only mount if the command line names none.
func TestReportsUseTheOnlyMount(t *testing.T) {
	point := filepath.Join(t.TempDir(), "gone")
	for _, args := range [][]string{{"check", "--store", "fs:" + t.TempDir()}, {"plant", "--topic", "orders"}} {
		p := program{stdout: io.Discard, stderr: io.Discard, runDir: t.TempDir(), mountTable: func() ([]mountinfo.Mount, error) {
			return []mountinfo.Mount{{Point: point, Type: mountinfo.FSType}}, nil
		}}
		if err := p.run(t.Context(), args); err == nil || !strings.Contains(err.Error(), point) {
			t.Errorf("%q: got %v, want an error about %s", args, err, point)
		}
		if _, err := runHere(t, nil, args...); exitStatus(err) != 2 {
			t.Errorf("%q without any mount: got %v, want a usage error", args, err)
		}
	}
}
