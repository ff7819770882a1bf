//go:build nightly

package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

func newBackupWorld(t *testing.T, segments int) *world {
	w := newWorld(t, segments)
	w.write("meta.properties", []byte("node.id=1\ncluster.id=c\n"))
	w.write("orders-0/partition.metadata", []byte("version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ"))
	w.checkpoint()
	w.write("replication-offset-checkpoint", []byte("0\n1\norders 0 20\n"))
	return w
}

// A mount reports a store whose clock is behind. With a right clock, a deleted topic expires.
func TestStoreClockOfAMount(t *testing.T) {
	var behind atomic.Bool
	memory := s3test.StartMemory(t, s3test.Kind{})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodHead && behind.Load() {
			w = backdated{w}
		}
		memory.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	file := filepath.Join(t.TempDir(), "tierfs.toml")
	replaceFile(t, file, fmt.Appendf(nil, "[store.s3]\nendpoint = %q\nregion = \"r\"\naccess_key = \"a\"\nsecret_key = \"s\"\n", server.URL))
	flags := []string{"--config", file, "--store", "s3://" + s3test.Bucket + "/p", "--backup-enabled", "--backup-keep-deleted", "2s"}

	w := newBackupWorld(t, 2)
	behind.Store(true)
	w.mount(flags...)
	wait.Eventually(t, "the status reports the clock", func() bool { return w.hasProblem("clock-wrong") })
	if skew := w.status().Host.ClockSkewSeconds; skew < 3600 {
		t.Errorf("the skew is %v s", skew)
	}
	w.stop()

	behind.Store(false)
	w.mount(flags...)
	dir := filepath.Join(w.backingDir, "orders-0")
	must(t, os.Rename(dir, dir+".0123456789abcdef0123456789abcdef-delete"))
	w.daemon.await(t, "the period of a removed partition is over", 1)
	if w.hasProblem("clock-wrong") {
		t.Errorf("the clocks agree, but the problems are %v", w.status().Problems)
	}
	w.stop()
}

// backdated dates each object two hours back.
type backdated struct{ http.ResponseWriter }

func (b backdated) WriteHeader(code int) {
	b.Header().Set("Last-Modified", time.Now().Add(-2*time.Hour).UTC().Format(http.TimeFormat))
	b.ResponseWriter.WriteHeader(code)
}

func TestBackupAgeAfterTakeover(t *testing.T) {
	w := newBackupWorld(t, 1)
	w.mount("--backup-enabled", "--backup-interval", "2s")
	w.must("pause", w.backingDir)
	wait.Eventually(t, "the backup is on hold", func() bool { return strings.Contains(w.status().Backup.Error, "paused") })

	w.write("checkpoint.tmp", []byte("0\n1\norders 0 40\n"))
	must(t, os.Rename(filepath.Join(w.backingDir, "checkpoint.tmp"), filepath.Join(w.backingDir, "replication-offset-checkpoint")))
	wait.Eventually(t, "the backup is behind", func() bool { return w.status().Backup.AgeSeconds > 3 })

	before := w.status().Backup.AgeSeconds
	w.must("reload", "--restart", w.backingDir)
	if after := w.status().Backup.AgeSeconds; after < before {
		t.Errorf("the age has fallen from %v s to %v s", before, after)
	}

	w.must("resume", w.backingDir)
	wait.Eventually(t, "the backup has caught up", func() bool { return w.status().Backup.AgeSeconds == 0 })
	w.stop()
}
