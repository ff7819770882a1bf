package accident

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/cmd/tierfs/ctl"
	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/cat"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/daemon/supervisor"
	"github.com/tierfs/tierfs/internal/daemon/volumeops"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/check"
	"github.com/tierfs/tierfs/internal/recovery/restore"
	"github.com/tierfs/tierfs/internal/testutil/bugtest"
	"github.com/tierfs/tierfs/metrics/alert"
	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/metrics/status"
)

// headless implements [Tierfs] with the functions that the commands call, and a daemon without a mount.
type headless struct {
	*simulated
	volume Volume
	ctx    context.Context // has the store of the commands
	config *config.Config
	advice human.Advice
	log    logBuffer
	daemon *daemon.Headless // nil while the directory is not mounted
}

func (l *simulated) NewTierfs(v Volume) Tierfs {
	const sections = `
[store]
backend = "s3"
prefix = %q
volume = %q
[store.s3]
bucket = "simulated"
endpoint = "http://127.0.0.1:1"
[mount]
source = %q
writes = "through"
`
	file := filepath.Join(l.dir, v.Name+".toml")
	l.must(os.WriteFile(file, append(fmt.Appendf(nil, sections, StorePrefix, v.Name, v.Dir), v.Settings...), 0o600))
	c, err := settings.Load(config.Input{File: file})
	l.must(err)
	l.must(c.Resolve())

	ctx := storeconn.Replace(l.t.Context(), storeClient{store: l.store, name: v.Name, instant: true})
	return &headless{simulated: l, volume: v, ctx: ctx, config: c, advice: storeconn.Advice(c, "")}
}

// settle dates the files that tierfs has written, and lets the daemons react before the caller's next step.
func (h *headless) settle() {
	synctest.Wait() // until no daemon is changing files
	h.must(h.machine.Date(h.volume.Dir))
	time.Sleep(fastStep)
}

func (h *headless) Mount() (err error) {
	h.must(h.machine.Date(h.volume.Dir))
	defer h.settle()

	log := alert.Watch(bugtest.Fatal(slog.New(slog.NewTextHandler(&h.log, nil))))
	ctx := storeconn.Replace(h.ctx, storeClient{store: h.store, name: h.volume.Name})
	o := daemon.HeadlessOptions{Kafka: h.kafka, Files: h.machine.Helper(h.volume.Dir), Log: log}
	if !h.plan.long {
		o.ShareWait = simulatedPeriod
	}
	h.daemon, err = daemon.StartHeadless(ctx, h.config, o)
	if err != nil {
		return h.advice.CompleteError(err)
	}
	h.machine.Mount(h.volume.Dir, h.daemon.Volume, h.daemon.Seeder)
	return nil
}

func (h *headless) Unmount() error {
	defer h.settle()
	err := errors.Join(h.machine.Unmount(h.volume.Dir), h.daemon.Stop())
	h.daemon = nil
	return err
}

func (h *headless) Close() error {
	if h.daemon == nil {
		return nil
	}
	return h.Unmount()
}

func (h *headless) Log() string { return h.log.String() }

// Status leaves out the problems with what the simulation lacks: a supervisor, the broker's threads, and a host.
func (h *headless) Status() (status.Status, error) {
	s := h.daemon.API.Status(false)
	s.Supervisor.Kind = string(supervisor.Process)
	s.Uninspected = ""
	s.Host.SysReadOnly, s.Host.MemoryNeeds = false, ""
	s.Problems = health.Problems(&s, time.Now())
	return s, nil
}

func (h *headless) LastStatus() (status.Status, error) { return h.Status() }

func (h *headless) Segments(partition string) ([]admin.Segment, error) {
	return h.daemon.API.Segments(partition)
}

func (h *headless) Pause(paused bool) error {
	defer h.settle()
	h.daemon.API.Pause(paused)
	return nil
}

// result returns the result of a command that has ended with err, or with findings.
func (h *headless) result(stdout, stderr string, found bool, err error) Result {
	r := Result{Stdout: stdout, Stderr: stderr + human.ErrorText(h.advice.CompleteError(err))}
	if found || err != nil {
		r.Code = 1
	}
	return r
}

func (h *headless) Evict(all bool) Result {
	defer h.settle()
	evicted, err := h.daemon.API.Evict(h.ctx, admin.EvictRequest{All: all}, func(admin.EvictStep) {})
	return h.result(fmt.Sprintln(evicted.Stayed), "", false, cmp.Or(err, ctl.EvictionError(evicted)))
}

func (h *headless) Repair(decisions ...check.Decision) Result {
	h.settle()
	defer h.settle()

	var stdout logBuffer
	checked, err := volumeops.DirectoryCheck{
		Settings:  func() (*config.Config, error) { return h.config, nil },
		Decisions: decisions,
		Repaired:  func(r admin.Repair) { fmt.Fprintf(&stdout, "%s: repaired: %s\n", r.Path, r.Done) },
		Report:    func(f admin.Finding) { fmt.Fprintf(&stdout, "%s: %s; %s\n", f.Path, f.Problem, f.Remedy) },
		Progress:  func(admin.Progress) {},
	}.Run(h.ctx, h.volume.Dir)

	// The partitions are checked in parallel.
	lines := slices.Sorted(strings.Lines(stdout.String()))
	return h.result(strings.Join(lines, ""), "", checked.Findings > 0, err)
}

func (h *headless) Restore(older bool) Result {
	h.settle()
	defer h.settle()
	restored, err := ctl.Restore{Options: restore.Options{Volume: h.volume.Name, Older: older}, Dir: h.volume.Dir}.Run(h.ctx, h.config)
	return h.result(strings.Join(restored.Notes, "\n"), "", false, err)
}

func (h *headless) Cat(c Cat) Result {
	command := ctl.Cat{Options: cat.Options{Cluster: c.Cluster, IncludeRemoved: c.IncludeRemoved}, Topics: []string{c.Topic}}
	if !c.At.IsZero() {
		command.At, command.AtText = c.At, c.At.String()
	}

	var stdout, stderr bytes.Buffer
	messages := report.Cat{Stderr: &stderr, Warning: func(text string) { fmt.Fprintln(&stderr, text) }}
	complete, err := command.Run(h.ctx, h.config, &stdout, messages)
	return h.result(stdout.String(), stderr.String(), !complete, err)
}

// logBuffer is a buffer that is safe for concurrent use.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}
