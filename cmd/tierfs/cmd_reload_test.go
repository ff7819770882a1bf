//go:build ci

package main

import (
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestReload checks that settings change while a broker uses the mount: immediately, at an upgrade
// or at the next mount, as the response says. Neither an invalid file nor SIGHUP harms the mount.
func TestReload(t *testing.T) {
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, unix.SIGHUP) // nohup(1) makes it ignored, and a child would inherit that
	defer signal.Stop(hangups)
	w := newWorld(t, 4)
	file := filepath.Join(t.TempDir(), "tierfs.toml")
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("[retention]\ndisk_high_percent = 98\ndisk_low_percent = 97\n")
	w.mount("--config", file)
	high := func(want int) {
		t.Helper()
		if got := w.status().Disk.HighPercent; got != want {
			t.Errorf("the disk's limit is %d %%, want %d", got, want)
		}
	}
	high(98)
	if out := w.must("reload", w.backingDir); out != "reloaded the settings; nothing has changed\n" {
		t.Errorf("got %s", out)
	}

	write("[retention]\ndisk_high_percent = 99\ndisk_low_percent = 97\n[[retention.topic]]\nname = \"orders\"\nlocal_retention_size = \"0\"\n" +
		"[upload]\nbandwidth = \"50 MB/s\"\n[cache]\nmemory = \"32 MiB\"\n[store]\nvolume = \"other\"\n[admin]\nlisten = \"127.0.0.1:0\"\n")
	const changes = `changed: upload.bandwidth = "50 MB/s" (was "unlimited")
changed: retention.disk_high_percent = 99 (was 98)
changed: retention.topic = [orders: unlimited, 0 B] (was [])
changed: admin.listen = "127.0.0.1:0" (was "")
`
	const later = `changes with ` + "`tierfs reload --restart`" + `: cache.memory = "32 MiB" (was "64 MiB")
`
	const last = `changes with the next mount: store.volume = "other" (was "")
`
	if out := w.must("reload", w.backingDir); out != changes+later+last {
		t.Errorf("got\n%s", out)
	}
	high(99)
	wantHealthy := func() {
		t.Helper()
		if code, body := w.page("/healthz"); code != http.StatusOK {
			t.Errorf("the new listener answers with %d: %s", code, body)
		}
	}
	wantHealthy()
	if out := w.must("status", "--topics", "--json", w.backingDir); !strings.Contains(out, `"rule": "0 B"`) {
		t.Errorf("the status has another rule:\n%s", out)
	}
	out := w.must("evict", w.backingDir) // the daemon may have evicted some before
	if n := w.status().Segments["remote"]; n != 3 {
		t.Errorf("the new rule does not hold: %d segments are remote; %s", n, out)
	}

	w.fails(1, []string{`no topic matches "clcks"`, "tierfs status --topics"}, "evict", "--topic", "clcks", w.backingDir)

	w.wantOutput(1, "changed: cache.memory|restarted the daemon|not all settings were applied", "reload", "--restart", w.backingDir)
	high(99)
	wantHealthy()
	if out := w.must("reload", w.backingDir); out != last {
		t.Errorf("after a restart: got\n%s", out)
	}

	write("[kafka]\nbootstrap_servers = \"127.0.0.1:1\"\ncommand_config = \"/no/such/file\"\n")
	w.wantOutput(1, "nothing was changed: kafka.command_config", "reload", "--restart", w.backingDir)

	taken, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer taken.Close()
	write("[retention]\ndisk_high_percent = 97\n[admin]\nlisten = \"" + taken.Addr().String() + "\"\n")
	if r := w.run("reload", w.backingDir); r.code != 1 || !strings.Contains(r.stdout, "not changed: admin.listen") || !strings.Contains(r.stdout, "disk_high_percent = 97") {
		t.Errorf("with an address that is taken: exit status %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	high(97)
	wantHealthy()

	write("[retention]\ndisk_high_percent = 90\n[upload]\nbandwidth = \"fast\"\n")
	w.fails(1, []string{"nothing was changed", file + ":4: upload.bandwidth = fast"}, "reload", w.backingDir)
	high(97)

	write("[retention]\ndisk_high_percent = 96\n")
	if err := w.daemon.cmd.Process.Signal(unix.SIGHUP); err != nil {
		t.Fatal(err)
	}
	w.daemon.await(t, "reloaded the settings", 1)
	high(96)
	w.readBack()
	w.stop()
}
