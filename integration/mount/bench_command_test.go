//go:build nightly

package mount

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
)

// benchRun is a small `tierfs bench` run that shares its settings and store with a production
// mount.
type benchRun struct {
	*exec.Cmd
	t          *testing.T
	store      rig.Store
	dir        string
	production string // the object's file
	stdout     bytes.Buffer
}

func newBenchRun(t *testing.T, store rig.Store, args ...string) *benchRun {
	t.Helper()
	b := &benchRun{t: t, store: store, dir: t.TempDir(), production: filepath.Join(store.Root, "tierfs", "_tierfs-bench")}
	file := filepath.Join(t.TempDir(), "tierfs.toml")
	settings := store.Settings + "[retention]\ntiered_storage = false\n[fetch]\ndeny = [\"fio\"]\ntimeout = \"block\"\nbusy_timeout = \"10 s\"\n"
	for path, content := range map[string]string{file: settings, b.production: "kept"} {
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	args = append([]string{"bench", "--config", file, "--dir", b.dir, "--size", "32MiB", "--iodepth", "4", "--runtime", "300ms"}, args...)
	b.Cmd = exec.CommandContext(t.Context(), fixture.Binary, args...)
	b.Env = slices.Concat(os.Environ(), store.Env, []string{"TIERFS_CACHE_PATH=" + filepath.Join(b.dir, "production")})
	b.Stdout, b.SysProcAttr = &b.stdout, &unix.SysProcAttr{Setpgid: true, Pdeathsig: unix.SIGKILL}
	return b
}

// checkClean fails if the run has left anything behind, or has removed the production object.
func (b *benchRun) checkClean() {
	b.t.Helper()
	if objects, err := b.store.Objects("", ""); err != nil || fmt.Sprint(objects) != "map[tierfs/_tierfs-bench:4]" {
		b.t.Errorf("the store has %v, %v", objects, err)
	}
	if left, err := os.ReadDir(b.dir); err != nil || len(left) > 0 {
		b.t.Errorf("the scratch directory has %v, %v", left, err)
	}
	mounts, err := mountinfo.Mounts()
	if err != nil || slices.ContainsFunc(mounts, func(m mountinfo.Mount) bool { return strings.HasPrefix(m.Point, b.dir+"/") }) {
		b.t.Errorf("a mount remains: %v, %v", mounts, err)
	}
}

func TestBenchCommand(t *testing.T) {
	// Even on a busy machine, cold reads must be the slowest, or a check fails.
	store, faults := fixture.FaultyStore(t)
	faults.Latency(200 * time.Millisecond)
	faults.Bandwidth(16 << 20)
	if err := faults.Set(t.Context(), proxy.Slow); err != nil {
		t.Fatal(err)
	}
	b := newBenchRun(t, store, "--json")
	var stderr bytes.Buffer
	b.Stderr = &stderr
	if err := b.Run(); err != nil {
		t.Fatalf("%v:\n%s", err, &stderr)
	}
	b.checkClean()
	if !strings.HasPrefix(stderr.String(), "upload    32 MiB of Kafka segments to s3://") {
		t.Errorf("the upload is not announced:\n%s", &stderr)
	}
	var report struct {
		Complete bool
		Ingest   struct {
			One float64 `json:"one_connection_mb_per_second"`
			All float64 `json:"mb_per_second"`
		}
		Results []struct {
			Job, Source, Failed string
			Reads, Gets         int
			Rate                float64 `json:"mb_per_second"`
			P50                 float64 `json:"p50_ms"`
			P99                 float64 `json:"p99_ms"`
		}
	}
	if err := json.Unmarshal(b.stdout.Bytes(), &report); err != nil || len(report.Results) != 3*4 || !report.Complete {
		t.Fatalf("%v:\n%s", err, &b.stdout)
	}
	if report.Ingest.One <= 0 || report.Ingest.All <= 0 {
		t.Errorf("the ingest is %+v", report.Ingest)
	}
	for i, r := range report.Results {
		cold := r.Source == "cold" && strings.HasPrefix(r.Job, "random")
		if r.Source != []string{"raw", "cold", "cached", "local"}[i%4] || r.Failed != "" ||
			r.Reads == 0 || r.Rate <= 0 || r.P50 <= 0 || r.P99 < r.P50 || (cold && r.Gets < r.Reads) {
			t.Errorf("result %d: %+v", i, r)
		}
	}
}

func TestBenchCommandCleansUp(t *testing.T) {
	s3, _ := fixture.S3Store(t)
	for name, c := range map[string]struct {
		store rig.Store
		at    string // in a progress line
		stop  func(b *benchRun, stderr io.Closer) error
	}{
		"Ctrl-C during fio":  {s3, "1/12", func(b *benchRun, _ io.Closer) error { return unix.Kill(-b.Process.Pid, unix.SIGINT) }},
		"SIGTERM at uploads": {s3, "uploading", func(b *benchRun, _ io.Closer) error { return b.Process.Signal(unix.SIGTERM) }},
		"closed pipe":        {fixture.FSStore(t), "1/12", func(_ *benchRun, stderr io.Closer) error { return stderr.Close() }},
	} {
		t.Run(name, func(t *testing.T) {
			// The limit on fetches keeps the run from finishing before the test stops it.
			b := newBenchRun(t, c.store, "--fetch-bandwidth", "1 MiB/s")
			stderr, err := b.StderrPipe()
			if err == nil {
				err = b.Start()
			}
			if err != nil {
				t.Fatal(err)
			}
			var output strings.Builder
			for lines := bufio.NewScanner(io.TeeReader(stderr, &output)); lines.Scan(); {
				if strings.HasPrefix(lines.Text(), "progress: "+c.at) {
					err = c.stop(b, stderr)
				}
			}
			_ = b.Wait()
			if err != nil || b.ProcessState.ExitCode() != 1 || !strings.Contains(output.String(), c.at) {
				t.Errorf("%v, %v:\n%s", err, b.ProcessState, &output)
			}
			b.checkClean()
		})
	}
}

func TestBenchCommandRefuses(t *testing.T) {
	store, _ := fixture.S3Store(t)
	for want, change := range map[string]func(*benchRun){
		"install the package fio":   func(b *benchRun) { b.Env = append(b.Env, "PATH=/nonexistent") },
		"probe of the store failed": func(b *benchRun) { b.Env = append(b.Env, "TIERFS_STORE_S3_SECRET_KEY=wrong") },
		"is a Kafka log directory": func(b *benchRun) {
			dir := t.TempDir()
			if err := os.WriteFile(filepath.Join(dir, "meta.properties"), nil, 0o600); err != nil {
				t.Fatal(err)
			}
			b.Args = append(b.Args, "--dir", dir)
		},
	} {
		b := newBenchRun(t, store)
		change(b)
		b.Stdout = nil
		out, _ := b.CombinedOutput()
		if b.ProcessState.ExitCode() != 1 || !bytes.Contains(out, []byte(want)) || bytes.Contains(out, []byte("progress: writing")) {
			t.Errorf("%v, want %q:\n%s", b.ProcessState, want, out)
		}
		b.checkClean()
	}
}
