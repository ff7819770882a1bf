package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/daemon/preflight"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/status"
)

// runHere runs a command in this process.
func runHere(t *testing.T, env []string, args ...string) (stdout string, err error) {
	t.Helper()
	var out, errs bytes.Buffer
	p := program{stdout: &out, stderr: &errs, environ: env, runDir: filepath.Join(t.TempDir(), "run")}
	err = p.run(t.Context(), args)
	return out.String(), err
}

// The config command shows each value with where it came from, and no secret.
func TestConfigCommand(t *testing.T) {
	file := filepath.Join(t.TempDir(), "t.toml")
	if err := os.WriteFile(file, []byte("[upload]\nconcurrency = 7\n[store]\nconnection_idle_timeout = \"3 s\"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	env := []string{"TIERFS_CONFIG=" + file, "TIERFS_STORE_S3_ACCESS_KEY=me", "TIERFS_STORE_S3_SECRET_KEY=hush", "TIERFS_CACHE_SIZE=1 GiB"}
	out, err := runHere(t, env, "config", "--store", "s3://logs/kafka-1", "--cache-size", "2 GiB", "--take-ownership")
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"upload.concurrency = 7 # file " + file + ":2",
		`cache.size = "2 GiB" # flag --cache-size`,
		"store.take_ownership = true # flag --take-ownership",
		`store.s3.bucket = "logs" # flag --store`,
		`store.prefix = "kafka-1" # flag --store`,
		"store.s3.secret_key = *** # environment TIERFS_STORE_S3_SECRET_KEY",
		`fetch.timeout = "auto" # default`,
		`store.connection_idle_timeout = "3 s" # file ` + file + ":4",
	} {
		found := false
		for line := range strings.Lines(out) {
			found = found || strings.Join(strings.Fields(line), " ") == want
		}
		if !found {
			t.Errorf("%s is missing in\n%s", want, out)
		}
	}
	if strings.Contains(out, "hush") {
		t.Error("a secret is shown")
	}
}

// The version command names the commit and the versions of Go, the kernel and FUSE.
func TestVersionCommand(t *testing.T) {
	out, err := runHere(t, nil, "version")
	if err != nil {
		t.Fatal(err)
	}

	// The kernel reveals its protocol only to a user who may mount.
	fuse := "fuse    7."
	if _, _, err := preflight.FUSEVersion(); err != nil {
		fuse = "fuse    unknown (" + err.Error()
	}

	for _, word := range []string{"tierfs ", "commit ", "go1.", "kernel ", fuse} {
		if !strings.Contains(out, word) {
			t.Errorf("%q is missing in\n%s", word, out)
		}
	}
}

// The probe command reports each of the store's five calls, and whether checksums are
// enforced.
func TestProbeCommand(t *testing.T) {
	out, err := runHere(t, nil, "probe", "fs:"+t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for _, word := range []string{"put ", "head ", "get ", "list ", "delete ", "enforces checksums  yes"} {
		if !strings.Contains(out, word) {
			t.Errorf("%q is missing in\n%s", word, out)
		}
	}
}

// The printed status gives the reasons for problems, and formats sizes and counts for people.
func TestPrintStatus(t *testing.T) {
	s := status.Status{
		PID: 7, Mountpoint: "/m", Source: "/s", Writes: "through", Volume: "id", VolumeName: "kafka-1", OwnerWhy: "it is a copy",
		Store:    status.Store{Backend: "fs", Location: "fs:/d", Error: "away"},
		Segments: map[string]int64{"remote": 12345}, Bytes: map[string]int64{"local": 3 << 30, "remote": 5 << 40}, LocalLogBytes: 3 << 30,
		NotEvictableBytes: map[string]int64{"high watermark": 1 << 20}, UploadStalled: true, UploadStalledWhy: "no answer",
		UploadLagBytes: 7 << 20, UploadOldestSeconds: 90, Quarantined: 2, Paused: true,
		Cache:        status.Cache{RefetchedBytes: 12 << 30, WantedBytes: 6 << 30},
		BrokerStarts: []status.BrokerStart{{PID: 9, Since: time.Now(), SegmentsOpened: 1234, EvictedBytesRead: 2 << 30}},
		Topics:       []status.Topic{{Name: "orders", Partitions: 3, Segments: map[string]int64{"active": 3, "remote": 4}, RemoteBytes: 1 << 30, Why: "compaction"}},
	}
	var out bytes.Buffer
	if err := report.Status(&out, &s); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"id (kafka-1)", "not owned by this mount: it is a copy", "fs:/d, unreachable: away", "not detected yet", "12,345 remote", "3.0 GiB local", "5.0 TiB remote",
		"stalled: no answer", "lag 7.0 MiB, oldest 1m30s", "1.0 MiB: high watermark", "2 segments whose data cannot be located", "compaction",
		"process 9, since ", "1,234 segments opened, 2.0 GiB of evicted data read",
		"12 GiB downloaded again in the last hour; a cache of 6.0 GiB would have avoided that",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is missing in\n%s", want, out.String())
		}
	}
}

// TestTypedSecrets checks that a secret that is typed in the wrong place is not echoed.
func TestTypedSecrets(t *testing.T) {
	file := filepath.Join(t.TempDir(), "t.toml")
	if err := os.WriteFile(file, []byte("store = \"s3://me:hush@bucket/x\"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range []string{
		"mount /x --store s3://me:hush@bucket/x", "mount /x --store=s3://me:hush@bucket/x", "mount /x --store me:hush@bucket", "probe s3://me:hush@bucket/x",
		"mount /x -store=s3://me:hush@bucket/x", "mount /x --store-s3-secret-key=hush", "mount /x -password=hush", "mount /x --=hush",
		"check s3://me:hush@bucket/x", "status s3://me:hush@bucket/x", "s3://me:hush@bucket/x", "evict --all=s3://me:hush@bucket /x",
		"config --store-s3-bucket s3://me:hush@bucket", "config --store-proxy http://me:hush@proxy", "config --store-volume s3://me:hush@bucket", "config --cache-size s3://me:hush@bucket",
		"config --config " + file, "mount s3://me:hush@bucket/x --store fs:/tmp", "probe fs:/no/such/https://me:hush@host",
	} {
		out, err := runHere(t, []string{"TIERFS_STORE=s3://me:hush@bucket/x"}[:len(args)%2], strings.Fields(args)...)
		if err != nil {
			out += human.OneLine(err)
		}
		if strings.Contains(out, "hush") || out == "" {
			t.Errorf("tierfs %s: %s", args, out)
		}
	}
}
