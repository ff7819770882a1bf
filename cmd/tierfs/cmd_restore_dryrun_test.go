//go:build ci

package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// fileStates describes each file below a directory, so that any change shows.
func fileStates(t *testing.T, dir string) (states []string) {
	t.Helper()
	must(t, filepath.Walk(dir, func(name string, info fs.FileInfo, err error) error {
		if err == nil {
			states = append(states, fmt.Sprint(name, info.Mode(), info.Size(), info.Sys().(*syscall.Stat_t).Ctim))
		}
		return err
	}))
	return states
}

// A dry run changes neither the disk nor the store, and has the output and the exit status of the
// restore: first with a gap, and then with --gaps.
func TestRestoreDryRun(t *testing.T) {
	w := newClusterWorld(t, 1, "quiet-0")
	w.mount()
	w.must("evict", "--all", w.backingDir)
	w.fails(1, []string{"is mounted", "a tierfs mount", "tierfs rehydrate"}, "restore", "--from", "fs:"+w.store, "--dry-run", w.backingDir)
	w.stop()
	lost, _ := filepath.Glob(filepath.Join(w.store, "*", "_shared", "*", "orders-0", "00000000000000000040-*", "*.log"))
	must(t, os.Remove(lost[0]))
	all := filepath.Dir(w.store)
	command := []string{"restore", "--from", "fs:" + w.store, "--create", filepath.Join(all, "new", "data")}
	for _, step := range []struct {
		flags []string
		code  int
	}{{nil, 1}, {[]string{"--gaps", "cut"}, 0}} {
		command = append(command, step.flags...)
		before := fileStates(t, all)
		text := w.run(append(command, "--dry-run")...)
		if text.code != step.code || !strings.Contains(text.stdout, "would restore volume") || !strings.HasSuffix(text.stdout, "dry run: nothing was changed\n") {
			t.Errorf("%q: %+v", step.flags, text)
		}
		predicted, _ := decoded[restoreReport](w, step.code, append(command, "--dry-run")...)
		if diff := cmp.Diff(before, fileStates(t, all)); diff != "" {
			t.Errorf("%q: the dry run has changed files:\n%s", step.flags, diff)
		}
		restored, _ := decoded[restoreReport](w, step.code, command...)
		if diff := cmp.Diff(restored.Result, predicted.Result); diff != "" || !predicted.DryRun || restored.DryRun {
			t.Errorf("%q: the results differ (-restore +dry run):\n%s", step.flags, diff)
		}
	}
}

// The notes of a restore have commands for the brokers of the settings.
func TestRestoreNamesTheBrokers(t *testing.T) {
	w := newClusterWorld(t, 1)
	w.mount()
	w.must("evict", "--all", w.backingDir)
	w.stop()
	out := w.must("restore", "--from", "fs:"+w.store, "--kafka-bootstrap-servers", "127.0.0.1:1", "--gaps", "cut", "--dry-run", t.TempDir())
	if !strings.Contains(out, "--bootstrap-server 127.0.0.1:1 ") || strings.Contains(out, " HOST:PORT") {
		t.Errorf("restore prints:\n%s", out)
	}
}
