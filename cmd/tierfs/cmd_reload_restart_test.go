//go:build ci

package main

import (
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
	"github.com/tierfs/tierfs/internal/testutil/fakekafka"
)

// s3Settings returns the settings for an S3 server on loopback.
func s3Settings(endpoint string) string {
	return fmt.Sprintf("[store.s3]\nendpoint = %q\nregion = \"r\"\naccess_key = \"key\"\nsecret_key = \"secret\"\n", endpoint)
}

func TestReloadTestsConnections(t *testing.T) {
	const mistyped = "127.0.0.1:1"
	bucket := s3test.StartMemory(t, s3test.Kind{})
	store, sameStore := httptest.NewServer(bucket), httptest.NewServer(bucket)
	t.Cleanup(store.Close)
	t.Cleanup(sameStore.Close)
	kafka, otherCluster := fakekafka.Start(t, "ours", nil), fakekafka.Start(t, "theirs", nil)

	w := newWorld(t, 2)
	w.write("meta.properties", []byte("node.id=1\ncluster.id=ours\n"))
	file := filepath.Join(t.TempDir(), "tierfs.toml")
	diskLimit := 91
	use := func(endpoint, bootstrap string) {
		diskLimit++
		replaceFile(t, file, fmt.Appendf(nil, "%s[kafka]\nbootstrap_servers = %q\n[retention]\ndisk_high_percent = %d\n",
			s3Settings(endpoint), bootstrap, diskLimit))
	}
	use(store.URL, kafka)
	w.mount("--config", file, "--store", "s3://"+s3test.Bucket+"/p")
	restart := []string{"reload", "--restart", w.backingDir}

	// The other settings change, because an outage must not keep an operator from changing them.
	for _, c := range []struct{ endpoint, bootstrap, want string }{
		{store.URL, mistyped, "not changed: |kafka.bootstrap_servers|" + mistyped},
		{store.URL, otherCluster, "not changed: |another cluster|theirs"},
		{"http://" + mistyped, kafka, "not changed: store.s3.endpoint|" + mistyped},
	} {
		use(c.endpoint, c.bootstrap)
		w.wantOutput(1, c.want, restart...)
		if s := w.status(); s.Kafka.BootstrapServers != kafka || s.Disk.HighPercent != diskLimit {
			t.Errorf("%+v: the daemon connects to %s, and the disk's limit is %d %%", c, s.Kafka.BootstrapServers, s.Disk.HighPercent)
		}
	}

	use(store.URL, kafka+","+mistyped) // a broker may be down
	w.wantOutput(0, "restarted the daemon|"+mistyped+" does not respond", restart...)
	use(sameStore.URL, kafka)
	w.wantOutput(0, "changes with the next mount: store.s3.endpoint", "reload", w.backingDir)
	w.stop()
}

// breakStartup names a file. While it exists, a daemon that replaces another in place fails after it
// has loaded its settings, because it does not find its session table.
const breakStartup = "TIERFS_TEST_BREAK_STARTUP"

func init() {
	_, err := os.Stat(os.Getenv(breakStartup))
	if err == nil && slices.Contains(os.Args, "--handed-over") {
		_ = os.Setenv("LISTEN_FDNAMES", strings.Replace(os.Getenv("LISTEN_FDNAMES"), "table", "other", 1))
	}
}

func TestRestartThatFailsKeepsSettings(t *testing.T) {
	broken := filepath.Join(t.TempDir(), "broken")
	t.Setenv(breakStartup, broken)
	w := newWorld(t, 2)
	file := filepath.Join(t.TempDir(), "tierfs.toml")
	replaceFile(t, file, nil)
	w.mount("--config", file)
	wantApplied := func(want bool) {
		t.Helper()
		s := w.status()
		if applied := s.Backup != nil; applied != want || s.Disk.HighPercent != 97 {
			t.Errorf("the backup is %+v, and the disk's limit %d %%", s.Backup, s.Disk.HighPercent)
		}
	}

	replaceFile(t, broken, nil)
	replaceFile(t, file, []byte("[retention]\ndisk_high_percent = 97\n[backup]\nenabled = true\n"))
	w.wantOutput(1, "could not start with the changed settings", "reload", "--restart", w.backingDir)
	wantApplied(false)
	w.readBack()

	must(t, os.Remove(broken))
	w.must("upgrade", w.backingDir)
	wantApplied(false)

	w.must("reload", "--restart", w.backingDir)
	wantApplied(true)

	// Settings with which a daemon has started are never given up.
	replaceFile(t, broken, nil)
	w.must("reload", "--restart", w.backingDir)
	wantApplied(true)
	w.stop()
}
