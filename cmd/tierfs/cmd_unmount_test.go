//go:build ci

package main

import (
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
)

// TestCoveredMount covers a mount that is hidden by another mount on the same path.
func TestCoveredMount(t *testing.T) {
	w := newWorld(t, 1)
	w.mount()
	if err := unix.Mount("cover", w.backingDir, "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	if err := w.daemon.cmd.Process.Signal(unix.SIGTERM); err != nil {
		t.Fatal(err)
	}
	w.daemon.await(t, "tmpfs is mounted over it", 1)
	if err := unix.Unmount(w.backingDir, 0); err != nil {
		t.Errorf("the cover is gone: %v", err)
	}
	w.readBack()
	w.ended(0) // the signal still applies
}

// TestInsideMount checks that a command for a whole mount refuses a path inside the mount.
func TestInsideMount(t *testing.T) {
	w := newWorld(t, 1)
	w.mount()
	for _, command := range []string{"unmount", "status", "evict", "pause", "resume"} {
		w.fails(2, []string{"orders-0", "mount point"}, command, filepath.Join(w.backingDir, "orders-0"))
	}
	w.stop()
}

// TestFindingMountUsersSendsNoRequest checks that the search for the users of a mount sends no request to the
// mount.
func TestFindingMountUsersSendsNoRequest(t *testing.T) {
	w := newWorld(t, 1)
	address := freeAddress(t)
	w.mount("--admin-listen", address)
	m, _, err := mountinfo.At(w.backingDir)
	if err != nil {
		t.Fatal(err)
	}
	pid := keepOpen(t, `cd "$1"; echo ready; read x; :`, filepath.Join(w.backingDir, "orders-0"))
	before := requests(t, address)
	w.fails(1, []string{"in use"}, "unmount", w.backingDir)
	if u, ok, err := linux.OpenersOnDevice(m.Device); !ok || err != nil || u.PID != pid {
		t.Errorf("got %v, %v, %v", u, ok, err)
	}
	if after := requests(t, address); after != before {
		t.Errorf("the mount was asked:\n%s\nbefore:\n%s", after, before)
	}
}

// requests returns the FUSE request counters from a metrics scrape.
func requests(t *testing.T, address string) string {
	t.Helper()
	resp, err := http.Get("http://" + address + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	var lines []string
	for line := range strings.Lines(string(body)) {
		if strings.HasPrefix(line, "tierfs_fuse_requests_total{") {
			lines = append(lines, line)
		}
	}
	return strings.Join(lines, "")
}

// freeAddress returns an address that is currently unused.
func freeAddress(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().String()
}
