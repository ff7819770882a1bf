package bench

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/dirstore"
)

const fioOutput = `{"jobs": [{"error": 0, "read": {"io_bytes": 409600, "runtime": 200,
	"clat_ns": {"bins": {"5": 100}}, "lat_ns": {"bins": {"1000000": 50, "2000000": 49, "9000000": 1}}}}]}`

func TestParseFio(t *testing.T) {
	s, err := parseFio([]byte("note: a line before the report\n" + fioOutput))
	if err != nil || s.bytes != 409600 || s.elapsed != 200*time.Millisecond || s.latencies.count() != 100 {
		t.Fatalf("got %+v, %v", s, err)
	}
	for percent, want := range map[int64]time.Duration{50: 1e6, 51: 2e6, 99: 2e6, 100: 9e6} {
		if got := s.latencies.percentile(percent); got != want {
			t.Errorf("p%d is %v, want %v", percent, got, want)
		}
	}
	if s, err := parseFio([]byte(strings.Replace(fioOutput, `"lat_ns"`, `"other"`, 1))); err != nil || s.latencies[5] != 100 {
		t.Errorf("with the bins of an older fio: %+v, %v", s, err)
	}
	for _, bad := range []string{
		"", "fio: no such file", `{"jobs": []}`, fioOutput[:60],
		strings.Replace(fioOutput, `"error": 0`, `"error": 5`, 1),
		strings.ReplaceAll(fioOutput, "bins", "other"),
		strings.Replace(fioOutput, ": 49", ": -49", 1),
	} {
		if _, err := parseFio([]byte(bad)); !errors.Is(err, errFioOutput) {
			t.Errorf("%q: got %v", bad, err)
		}
	}
}

func FuzzParseFio(f *testing.F) {
	f.Add([]byte(fioOutput))
	f.Fuzz(func(t *testing.T, out []byte) {
		s, err := parseFio(out)
		if err == nil && (s.elapsed <= 0 || s.bytes < 0 || s.latencies.percentile(50) > s.latencies.percentile(99)) {
			t.Fatalf("accepted %+v", s)
		}
	})
}

func TestCheck(t *testing.T) {
	scan, random := job{size: largeRead}, job{size: smallRead, depth: 4}
	for name, c := range map[string]struct {
		job    job
		source ReadLocation
		daemon counters
		want   string
	}{
		"a GET for each read":       {random, Cold, counters{gets: 300, received: 300 * batchSize}, ""},
		"285 of 300 hit the cache":  {random, Cold, counters{gets: 15, received: 15 * 8 << 20}, "only 15 GETs"},
		"one hit the cache":         {random, Cold, counters{gets: 299, received: 299 * batchSize}, "only 299 GETs"},
		"chunk fills hide hits":     {random, Cold, counters{gets: 300, received: 300*batchSize + 8<<20}, "prefetched"},
		"a scan in large GETs":      {scan, Cold, counters{gets: 40, received: 300 << 20}, ""},
		"a partly cached scan":      {scan, Cold, counters{gets: 400, received: 299 << 20}, "not cold"},
		"cached":                    {random, Cached, counters{hits: 300}, ""},
		"cached, with a heartbeat":  {random, Cached, counters{hits: 300, gets: 1, received: 200}, ""},
		"cached, with a fetch":      {random, Cached, counters{hits: 300, gets: 1, received: batchSize}, "not cached"},
		"cached, with a miss":       {random, Cached, counters{hits: 299, misses: 1}, "not cached"},
		"cached in the page cache":  {scan, Cached, counters{}, "no read reached"},
		"local":                     {scan, Local, counters{}, ""},
		"local, but evicted":        {scan, Local, counters{gets: 40, received: 300 << 20}, "not local"},
		"local, but in chunk cache": {scan, Local, counters{hits: 300}, "not local"},
	} {
		got := check(c.job, c.source, sample{bytes: 300 * c.job.size, latencies: histogram{1: 300}, daemon: c.daemon})
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestFailedCheckIsReported(t *testing.T) {
	r := &run{Plan: &Plan{jobs: jobsFor([]int{1})}}
	s := sample{bytes: 100 * smallRead, elapsed: time.Second, latencies: histogram{time.Millisecond: 100}}
	r.addResult(r.jobs[1], Local, s)
	r.addResult(r.jobs[1], Cold, s)
	report := Report{Results: r.results, Complete: true}
	var out strings.Builder
	if err := errors.Join(report.Print(&out), report.failedCheck()); !errors.Is(err, ErrCheck) {
		t.Errorf("got %v", err)
	}
	for text, want := range map[string]bool{"FAILED: not cold": true, "tierfs, local *": true, "0.410": true, "Checks passed": false} {
		if strings.Contains(out.String(), text) != want {
			t.Errorf("%q present: want %v in\n%s", text, want, &out)
		}
	}
}

// Cached reads that are slower than cold ones never pass. They fail if other programs took the CPUs.
func TestCachedSlowerThanCold(t *testing.T) {
	for name, c := range map[string]struct {
		elapsed time.Duration
		cpu     cpuTimes
		want    string
	}{
		"a busy machine":      {2 * time.Second, cpuTimes{busy: 4, own: 1}, "FAILED: slower than the cold reads"},
		"a slow disk":         {2 * time.Second, cpuTimes{busy: 1, idle: 3, own: 0.2}, "slower than the store"},
		"a slow CPU":          {2 * time.Second, cpuTimes{busy: 4, own: 3.5}, "slower than the store"},
		"busy, but plausible": {time.Second / 2, cpuTimes{busy: 1}, "Checks passed"},
	} {
		r := &run{Plan: &Plan{jobs: jobsFor([]int{1})}}
		s := sample{bytes: 100 * smallRead, elapsed: time.Second, latencies: histogram{time.Millisecond: 100}}
		s.daemon = counters{gets: 100, received: s.bytes}
		r.addResult(r.jobs[1], Cold, s)
		s.elapsed, s.daemon = c.elapsed, counters{hits: 100, cpu: c.cpu}
		r.addResult(r.jobs[1], Cached, s)

		report := Report{Results: r.results, Complete: true}
		var out strings.Builder
		err := errors.Join(report.Print(&out), report.failedCheck())
		passes := strings.Contains(out.String(), "Checks passed")
		if !strings.Contains(out.String(), c.want) || passes != (c.want == "Checks passed") || (err != nil) != (name == "a busy machine") {
			t.Errorf("%s: %v\n%s", name, err, &out)
		}
	}
}

func TestOnlyACompleteRunPasses(t *testing.T) {
	for _, complete := range []bool{false, true} {
		var out strings.Builder
		err := Report{Complete: complete}.Print(&out)
		if err != nil || strings.Contains(out.String(), "Checks passed") != complete || strings.Contains(out.String(), "Incomplete") == complete {
			t.Errorf("complete is %v: %v\n%s", complete, err, &out)
		}
	}
}

func TestOwnershipChecksAreNotShownAsGets(t *testing.T) {
	for received, want := range map[int64]int64{200: 0, batchSize: 2} {
		r := &run{Plan: &Plan{jobs: jobsFor([]int{1})}}
		r.addResult(r.jobs[1], Cached, sample{daemon: counters{hits: 1, gets: 2, received: received}})
		if got := r.results[0]; got.Gets != want || (got.Failed == "") != (want == 0) {
			t.Errorf("%d bytes received: %+v", received, got)
		}
	}
}

func TestCancelledProbeIsCleanedUp(t *testing.T) {
	store, err := dirstore.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	r := &run{Plan: &Plan{settings: load(t, production)}, store: struct{ objstore.Store }{store}}
	ctx, cancel := context.WithCancel(t.Context())
	_, err = store.Put(ctx, "kafka/probe-x", objstore.BytesBody([]byte("x")), objstore.PutOptions{})
	cancel()
	if err := errors.Join(err, r.cleanUp(ctx)); err != nil {
		t.Fatal(err)
	}
	if _, err := store.Head(t.Context(), "kafka/probe-x"); !errors.Is(err, objstore.ErrNotFound) {
		t.Errorf("the probe's object remains: %v", err)
	}
}

func load(t *testing.T, text string, flags ...config.Setting) *config.Config {
	t.Helper()
	file := filepath.Join(t.TempDir(), "tierfs.toml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := config.Load(config.Input{File: file, Flags: flags})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

const production = `
mount = {source = "/var/lib/kafka", layout = "iggy", state_dir = "/state", read_ahead = "2 MiB"}
store = {url = "s3://my-bucket/kafka", volume = "broker-1", take_ownership = true, share = "all", share_prefix = "shared", s3 = {access_key = "a", secret_key = "s"}}
cache = {path = "/cache", size = "64 MiB", size_percent = 1, max_objects = 5, chunk_size = "16 MiB"}
fetch = {concurrency = 32, deny = ["fio"]}
upload = {concurrency = 2}
retention = {tiered_storage = false, topic = [{name = "*", tiered_storage = false}]}
admin = {listen = "127.0.0.1:9464"}
log = {file = "/var/log/tierfs.log"}
`

// The scratch volume has exactly those of the user's settings that the plan announces.
func TestScratchSettings(t *testing.T) {
	user := load(t, production)
	scratch := load(t, string(scratchSettings(user, "/tmp/tierfs-bench-x", DefaultSize).Encode()))
	if err := scratch.Validate(); err != nil || scratch.Store.Prefix != "kafka/_tierfs-bench-x" {
		t.Fatalf("prefix %q, %v", scratch.Store.Prefix, err)
	}
	for _, l := range user.Lines() {
		kept := slices.ContainsFunc(scratch.Lines(), func(s config.Line) bool { return s.Path == l.Path && s.Value == l.Value })
		if l.Origin.Source == config.FromFile && l.Path != "store.prefix" && l.Path != "retention.topic.0.tiered_storage" && kept != applies(l.Path) {
			t.Errorf("%s = %s: kept is %v", l.Path, l.Value, kept)
		}
	}
	want := []string{`mount.read_ahead = "2 MiB"`, "upload.concurrency = 2", "fetch.concurrency = 32", `cache.chunk_size = "16 MiB"`}
	if got, err := tuning(user); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("tuning is %q, %v", got, err)
	}
}

func TestInvalidOptions(t *testing.T) {
	for want, change := range map[string]func(*Options){
		"--size must be at least 64 MiB":  func(o *Options) { o.Size = 63 << 20 },
		"--size must be at least 128 MiB": func(o *Options) { o.Size, o.Settings = 64<<20, load(t, production) },
		"--size must be at most":          func(o *Options) { o.Size = int64(config.UnlimitedBytes) },
		"--iodepth":                       func(o *Options) { o.Depths = []int{4, 0} },
		"--runtime":                       func(o *Options) { o.Runtime = 0 },
		"--cache-path does not apply": func(o *Options) {
			o.Settings = load(t, "", config.Setting{Path: "cache.path", Value: "/cache", Where: "--cache-path"})
		},
	} {
		o := Options{Settings: load(t, ""), Size: DefaultSize, Depths: DefaultDepths(), Runtime: DefaultRuntime}
		change(&o)
		if _, err := NewPlan(o, nil); !errors.Is(err, ErrOptions) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestTooLittleSpace(t *testing.T) {
	p := &Plan{Dir: "/scratch/x", DiskBytes: 2 << 30, UploadBytes: 1 << 30, settings: config.Default()}
	if err := p.checkSpace(disk{free: 3 << 30, size: 100 << 30}); err == nil || !strings.Contains(err.Error(), "needs 3.5 GiB") {
		t.Errorf("got %v", err)
	}
}
