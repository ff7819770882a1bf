//go:build ci

package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
)

// A reload, by command or by SIGHUP, keeps the old key until the store has accepted the new one.
func TestReloadVerifiesCredentials(t *testing.T) {
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, unix.SIGHUP) // nohup(1) makes it ignored, and a child would inherit that
	defer signal.Stop(hangups)
	var valid atomic.Value // the one access key that the store accepts
	valid.Store("first")
	bucket := s3test.StartMemory(t, s3test.Kind{})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.Header.Get("Authorization"), fmt.Sprintf("Credential=%s/", valid.Load())) {
			http.Error(w, "<Error><Code>SignatureDoesNotMatch</Code></Error>", http.StatusForbidden)
			return
		}
		bucket.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	w := newWorld(t, 3)
	file := filepath.Join(t.TempDir(), "tierfs.toml")
	useKey := func(key string) {
		replaceFile(t, file, fmt.Appendf(nil, "[store.s3]\nendpoint = %q\nregion = \"r\"\naccess_key = %q\nsecret_key = \"secret\"\n", server.URL, key))
	}
	useKey("first")
	w.mount("--config", file, "--store", "s3://"+s3test.Bucket+"/p")
	w.must("evict", "--all", w.backingDir)

	useKey("second")
	w.fails(1, []string{"nothing was changed", "store.s3.access_key", "do not work"}, "reload", w.backingDir)
	must(t, w.daemon.cmd.Process.Signal(unix.SIGHUP))
	w.daemon.await(t, "reloading the settings failed", 1)
	w.must("upgrade", w.backingDir) // the next daemon must not get the refused key either
	w.readBack()

	valid.Store("second")
	w.must("reload", w.backingDir)
	w.must("rehydrate", w.backingDir)
	w.stop()
}
