//go:build ci

package main

import (
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/fakekafka"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// wantDiagnosis runs doctor, and compares its exit status and its output, in which lines are wrapped.
func (w *world) wantDiagnosis(code int, text string, flags ...string) {
	w.t.Helper()
	r := w.run(slices.Concat([]string{"doctor", "--store", "fs:" + w.store, w.backingDir}, flags)...)
	if r.code != code || !strings.Contains(strings.Join(strings.Fields(r.stdout), " "), text) {
		w.t.Errorf("doctor %q: want status %d and %q, got %d:\n%s%s", flags, code, text, r.code, r.stdout, r.stderr)
	}
}

// Doctor refuses what the mount refuses, with the same words, and does so while the broker is running.
func TestDoctorRefusesLikeMount(t *testing.T) {
	other := newWorld(t, 1)
	state := t.TempDir()
	other.mount("--mount-state-dir", state)
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer taken.Close()

	stopped, running := newWorld(t, 1), newWorld(t, 1)
	for _, w := range []*world{stopped, running} {
		w.mount("--store-volume", "first")
		w.must("evict", "--all", w.backingDir)
		w.stop()
	}
	keepOpen(t, `exec 3<"$1"; echo ready; read x; :`, filepath.Join(running.backingDir, "meta.properties"))

	for _, c := range []struct{ flag, value, want string }{
		{"--cache-path", state + "/cache", "another tierfs mount uses this cache directory"},
		{"--cache-path", other.store, "is not a tierfs cache"},
		{"--cache-path", "/dev/null/cache", "not a directory"},
		{"--mount-state-dir", state, "mount.state_dir"},
		{"--admin-listen", taken.Addr().String(), "address already in use"},
		{"--store-volume", "second", "its name cannot change"},
	} {
		stopped.wantOutput(1, c.want, "mount", "--store", "fs:"+stopped.store, stopped.backingDir, c.flag, c.value)
		stopped.wantDiagnosis(1, c.want, c.flag, c.value)
		running.wantDiagnosis(1, c.want, c.flag, c.value)
	}

	unused := t.TempDir()
	running.wantDiagnosis(0, "has been stopped", "--cache-path", unused+"/new/cache", "--admin-listen", "127.0.0.1:0")
	if left, err := os.ReadDir(unused); len(left) > 0 || err != nil {
		t.Errorf("doctor has left %v: %v", left, err)
	}
}

// Doctor finds the settings with which a mount would start, but could not use its store or Kafka.
func TestDoctorMakesMountsRequests(t *testing.T) {
	first, second := newWorld(t, 2), newWorld(t, 1)
	second.store = first.store
	first.mount("--store-volume", "kafka-1")
	must(t, wait.Until(t.Context(), func() (bool, error) { return first.status().Owner, nil }))

	second.wantDiagnosis(1, "set a different store.volume", "--store-volume", "kafka-1")
	second.wantDiagnosis(1, "set a different store.volume", "--store-volume", "kafka-1", "--take-ownership")
	second.wantDiagnosis(0, "works", "--store-volume", "kafka-2")
	if _, err := os.Stat(filepath.Join(second.backingDir, ".tierfs")); err == nil {
		t.Error("doctor has created .tierfs")
	}

	must(t, os.WriteFile(filepath.Join(second.store, "file"), nil, 0o600))
	second.wantDiagnosis(1, "store.share_prefix", "--store-share-prefix", "file")

	second.write("meta.properties", []byte("node.id=1\ncluster.id=ours\n"))
	second.wantDiagnosis(0, "responds", "--kafka-bootstrap-servers", fakekafka.Start(t, "ours", nil))
	second.wantDiagnosis(1, "another cluster", "--kafka-bootstrap-servers", fakekafka.Start(t, "theirs", nil))
	second.wantDiagnosis(1, "TOPIC_AUTHORIZATION_FAILED", "--kafka-bootstrap-servers", fakekafka.StartDenying(t, "ours", "orders"))

	first.must("evict", "--all", first.backingDir)
	first.stop()
	first.wantDiagnosis(0, "works", "--store-volume", "kafka-1")
	first.store = t.TempDir()
	first.wantDiagnosis(1, "no objects of this volume")
}

// An unmount packs .tierfs into a file if no segment is evicted.
func TestDoctorAfterUnmount(t *testing.T) {
	w := newWorld(t, 2)
	w.mount()
	w.stop()
	w.wantDiagnosis(0, "can be mounted")
}

// A mount can start while doctor waits for the store.
func TestDoctorDoesNotBlockMount(t *testing.T) {
	w := newWorld(t, 1)
	locked := make(chan error, 1)
	store := httptest.NewServer(http.HandlerFunc(func(response http.ResponseWriter, _ *http.Request) {
		dir, err := os.Open(w.backingDir)
		if err == nil {
			err = errors.Join(unix.Flock(int(dir.Fd()), unix.LOCK_SH|unix.LOCK_NB), dir.Close())
		}
		select {
		case locked <- err:
		default:
		}
		response.WriteHeader(http.StatusForbidden)
	}))
	defer store.Close()

	w.env = append(w.env, "TIERFS_STORE_S3_SECRET_KEY=secret")
	w.wantDiagnosis(1, "access denied", "--store", "s3://bucket", "--store-s3-endpoint", store.URL, "--store-s3-region", "us-east-1",
		"--store-s3-access-key", "id")
	must(t, <-locked)
}
