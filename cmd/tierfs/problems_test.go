//go:build ci

package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/metrics/status"
)

// awaitCode waits until the status has the problem, or no longer has it. It returns the problem.
func (w *world) awaitCode(code string, want bool) (problem status.Problem) {
	w.t.Helper()
	wait.Eventually(w.t, "a change of the problem "+code, func() bool {
		problems := w.status().Problems
		i := slices.IndexFunc(problems, func(p status.Problem) bool { return p.Code == code })
		if i >= 0 {
			problem = problems[i]
		}
		return (i >= 0) == want
	})
	return problem
}

func TestMountWithMistypedPrefix(t *testing.T) {
	w := newWorld(t, 2)
	mount := func(prefix string) result {
		return w.run("mount", "--background", "--log-file", filepath.Join(t.TempDir(), "log"), "--store", "fs:"+w.store+"?prefix="+prefix, w.backingDir)
	}
	if r := mount("kafka"); r.code != 0 || strings.Contains(r.stderr, "prefix") {
		t.Fatalf("%+v", r)
	}
	w.must("evict", "--all", w.backingDir)
	w.must("unmount", w.backingDir)
	if r := mount("kafak"); r.code != 0 || !strings.Contains(r.stderr, "different bucket or prefix") || !strings.Contains(r.stderr, "kafak") {
		t.Errorf("%+v", r)
	}
	w.must("unmount", w.backingDir)
}

func TestOneDeniedReadIsAProblem(t *testing.T) {
	w := newWorld(t, 2)
	reader, err := os.ReadFile("/proc/self/comm")
	must(t, err)
	w.mount("--fetch-deny", strings.TrimSpace(string(reader)))
	w.must("evict", "--all", w.backingDir)
	w.must("cache", "drop", w.backingDir)
	if _, err := os.ReadFile(filepath.Join(w.backingDir, "orders-0/00000000000000000000.log")); err == nil {
		t.Fatal("the read is not denied")
	}
	if p := w.awaitCode("reads-failed", true); !strings.Contains(p.Problem, "fetch.deny") || !strings.Contains(p.Problem, "orders-0") {
		t.Errorf("%+v", p)
	}
	w.stop()
}

// A reload by signal has no command that could print its error.
func TestLoggedErrorIsInTheStatus(t *testing.T) {
	w := newWorld(t, 2)
	settings := filepath.Join(t.TempDir(), "settings.toml")
	replaceFile(t, settings, nil)
	w.mount("--config", settings)
	replaceFile(t, settings, []byte("cache.sise = 1\n"))
	must(t, unix.Kill(w.status().PID, unix.SIGHUP))
	w.daemon.await(t, "reloading the settings failed", 1)
	if alerts := w.status().Alerts; len(alerts) != 1 || !strings.Contains(alerts[0].Detail, "cache.sise") {
		t.Errorf("the alerts are %+v", alerts)
	}
	replaceFile(t, settings, nil)
	w.must("reload", w.backingDir)
	if alerts := w.status().Alerts; len(alerts) > 0 {
		t.Errorf("the alerts after a successful reload are %+v", alerts)
	}
	w.stop()
}

func TestStatusSaysThatTheBackupIsOff(t *testing.T) {
	for layout, want := range map[string]string{"kafka": "group offsets", "iggy": "not uploaded"} {
		var out strings.Builder
		must(t, report.Status(&out, &status.Status{Layout: layout}))
		_, row, _ := strings.Cut(out.String(), "\nbackup ")
		row, _, _ = strings.Cut(row, "\n")
		if !strings.Contains(row, "off") || !strings.Contains(row, want) || strings.Contains(row, "backup.enabled") != (layout == "kafka") {
			t.Errorf("%s: %q", layout, row)
		}
	}
}
