//go:build ci

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
)

// TestMountLifeCycle follows an operator through the life cycle of a real mount: mount, inspect, evict, read
// back, check and unmount.
func TestMountLifeCycle(t *testing.T) {
	w := newWorld(t, 4)
	w.mount()
	w.readBack()
	t.Run("status", func(t *testing.T) { statusOfNew(t, w) })
	t.Run("the source is closed, the mount is not", func(t *testing.T) {
		info, err := os.Stat(w.backingDir)
		if err != nil || info.Mode().Perm() != 0o755 {
			t.Errorf("through the mount: %v, %v", info.Mode(), err)
		}
		if _, err := os.Lstat(filepath.Join(w.backingDir, ".tierfs")); !errors.Is(err, os.ErrNotExist) {
			t.Errorf(".tierfs can be seen: %v", err)
		}
	})
	t.Run("mounted twice", func(t *testing.T) {
		w.fails(1, []string{w.backingDir, "already", "tierfs upgrade", "tierfs unmount " + w.backingDir}, "mount", "--store", "fs:"+w.store, w.backingDir)
	})
	t.Run("evict", func(t *testing.T) {
		out := w.must("evict", "--all", w.backingDir)
		if !strings.Contains(out, "evicted 3 segments") || !strings.Contains(out, "active") {
			t.Errorf("got %s", out)
		}
		if s := w.status(); s.Segments["remote"] != 3 || s.Segments["active"] != 1 || s.Bytes["remote"] == 0 || s.UploadLagBytes != 0 {
			t.Errorf("got %+v", s)
		}
		if out := w.must("evict", "--all", w.backingDir); !strings.Contains(out, "uploaded 0 segments, 0 B\nevicted 0 segments, 0 B (3 segments, ") {
			t.Errorf("again: got %s", out)
		}
		w.readBack()
	})
	t.Run("ls", func(t *testing.T) { lsAfterEviction(t, w) })
	t.Run("pause", func(t *testing.T) { pauseAndResume(t, w) })
	t.Run("check", func(t *testing.T) {
		if out := w.must("check", w.backingDir); !strings.Contains(out, "1 partition, 3 uploaded segments, 6 objects: 0 findings") {
			t.Errorf("got %s", out)
		}
	})
	w.must("unmount", w.backingDir)
	if left := w.daemon.processes(); len(left) > 0 {
		t.Errorf("unmount did not wait for processes %v", left)
	}
	w.ended(0)
	t.Run("after unmount", func(t *testing.T) {
		info, err := os.Stat(w.backingDir)
		if err != nil || info.Mode().Perm() != 0o700 {
			t.Errorf("the source is %v, %v", info.Mode(), err)
		}
		w.fails(1, []string{"no tierfs is mounted"}, "status", w.backingDir)
		if out := w.must("check", "--store", "fs:"+w.store, w.backingDir); !strings.Contains(out, "0 findings") {
			t.Errorf("got %s", out)
		}
	})
}

func pauseAndResume(t *testing.T, w *world) {
	t.Helper()
	w.must("pause", w.backingDir)
	if !w.status().Paused {
		t.Error("not paused")
	}
	w.fails(1, []string{"paused"}, "evict", "--all", w.backingDir)
	if out := w.must("status", w.backingDir); !strings.HasPrefix(out, "WARNING ") || !strings.Contains(out, "tierfs resume "+w.backingDir) {
		t.Errorf("the status does not begin with what is wrong:\n%s", out)
	}
	if err := unix.Kill(w.status().PID, unix.SIGKILL); err != nil {
		t.Fatal(err)
	}
	w.daemon.await(w.t, "took the mount over", 1)
	if !w.status().Paused {
		t.Error("the successor is not paused")
	}
	w.must("resume", w.backingDir)
	if w.status().Paused {
		t.Error("still paused")
	}
	if out := w.must("status", w.backingDir); !strings.HasPrefix(out, "OK ") {
		t.Errorf("something is wrong:\n%s", out)
	}
}

func statusOfNew(t *testing.T, w *world) {
	t.Helper()
	s := w.status()
	if s.Supervisor.PID != w.daemon.cmd.Process.Pid || s.PID == s.Supervisor.PID || s.Supervisor.Kind != "process" || s.Writes != through || s.Layout != "kafka" ||
		!s.Store.Reachable || s.Store.Backend != "fs" || s.Mountpoint != w.backingDir || len(s.Volume) != 32 {
		t.Errorf("got %+v", s)
	}
	if out := w.must("status", "--topics", w.backingDir); !strings.Contains(out, "orders  ") || !strings.Contains(out, ", reachable") {
		t.Errorf("got %s", out)
	}
}

func lsAfterEviction(t *testing.T, w *world) {
	t.Helper()
	var list []admin.Segment
	if err := json.Unmarshal([]byte(w.must("ls", "--json", w.backingDir+"/orders-0")), &list); err != nil {
		t.Fatal(err)
	}
	if len(list) != 4 || list[0].State != "remote" || list[0].End == nil || list[3].State != "active" || list[3].Why != "active" {
		t.Errorf("got %+v", list)
	}
	if int(list[0].Size) != len(w.logs["orders-0/"+list[0].Stem+".log"]) {
		t.Errorf("the size is %d", list[0].Size)
	}
	if list[0].First.IsZero() || list[0].Last.Before(list[0].First) || !strings.HasSuffix(list[0].Object, ".log") || list[3].First.IsZero() || list[3].Object != "" {
		t.Errorf("records and objects: %+v and %+v", list[0], list[3])
	}
	w.must("rehydrate", w.backingDir)
	if out := w.must("ls", w.backingDir+"/orders-0"); strings.Count(out, "rehydrated on request") != 3 || !strings.Contains(out, "LOCAL UNTIL") {
		t.Errorf("until when segments stay:\n%s", out)
	}
	w.must("evict", "--all", w.backingDir)
	w.fails(1, []string{"orders-7", "no partition"}, "ls", w.backingDir+"/orders-7")
}

// Neither the unmount command nor SIGTERM ends a mount that is in use, and both name the
// process that uses it.
func TestUnmountWhileInUse(t *testing.T) {
	w := newWorld(t, 2)
	w.mount()
	busy := fmt.Sprintf("process %d (sh)", keepOpen(t, `cd "$1"; echo ready; read x; :`, w.backingDir))
	w.fails(1, []string{"in use", busy}, "unmount", w.backingDir)
	if err := w.daemon.cmd.Process.Signal(unix.SIGTERM); err != nil {
		t.Fatal(err)
	}
	w.daemon.await(t, busy, 1)
	w.readBack()
}

// TestDeadMount covers a mount that remains after its daemon was killed.
func TestDeadMount(t *testing.T) {
	w := newWorld(t, 3)
	w.mount()
	w.must("evict", "--all", w.backingDir)
	w.daemon.kill()
	w.fails(1, []string{"no daemon answers"}, "status", w.backingDir)
	if err := os.Rename(w.store, w.store+"-away"); err != nil { // the store is unavailable too
		t.Fatal(err)
	}
	w.mount()
	if s := w.status(); s.Segments["remote"] != 2 || s.Store.Reachable || s.Store.Error == "" || s.Owner {
		t.Errorf("got %+v", s)
	}
	active := fmt.Sprintf("orders-0/%020d.log", 80)
	if got, err := os.ReadFile(filepath.Join(w.backingDir, active)); err != nil || string(got) != string(w.logs[active]) {
		t.Errorf("the local segment cannot be read: %v", err)
	}
	if err := os.Rename(w.store+"-away", w.store); err != nil {
		t.Fatal(err)
	}
	w.readBack()
	if s := w.status(); !s.Store.Reachable {
		t.Errorf("got %+v", s.Store)
	}
	w.stop()
}

// TestAbortedSession covers a FUSE connection that was aborted through the kernel.
func TestAbortedSession(t *testing.T) {
	w := newWorld(t, 1)
	w.mount()
	connections := t.TempDir()
	if err := unix.Mount("none", connections, "fusectl", 0, ""); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := unix.Unmount(connections, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	}()
	m, _, err := mountinfo.At(w.backingDir)
	if err != nil {
		t.Fatal(err)
	}
	_, number, _ := strings.Cut(m.Device, ":")
	if err := os.WriteFile(filepath.Join(connections, number, "abort"), []byte("1"), 0); err != nil {
		t.Fatal(err)
	}
	w.ended(1)
	if text, _ := w.daemon.log(); !strings.Contains(text, "the kernel closed the FUSE connection") {
		t.Errorf("got %s", text)
	}
	w.mount()
	w.readBack()
	w.stop()
}

// TestRefusals checks that each refused mount prints one line and changes nothing.
func TestRefusals(t *testing.T) {
	w := newWorld(t, 2)
	config := filepath.Join(t.TempDir(), "tierfs.toml")
	if err := os.WriteFile(config, []byte("[cache]\nchunk_size = \"5 MB\"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(w.backingDir, "orders-0", fmt.Sprintf("%020d.log", 0))
	store := "fs:" + w.store
	w.env = []string{"TIERFS_STORE_S3_ACCESS_KEY=me", "TIERFS_STORE_S3_SECRET_KEY=hush"}
	for name, tc := range map[string]struct {
		code  int
		words []string
		args  []string
	}{
		"settings":            {2, []string{config + ":2", "cache.chunk_size", "5 MB", "4096"}, []string{"--config", config, "--store", store, w.backingDir}},
		"no file of settings": {2, []string{"/no/such.toml"}, []string{"--config", "/no/such.toml", w.backingDir}},
		"no store":            {2, []string{"store.backend is missing", "--store"}, []string{w.backingDir}},
		"bad store":           {2, []string{"--store", "s3://bucket/prefix"}, []string{"--store", "bucket", w.backingDir}},
		"no such store":       {1, []string{"store.fs.path", "/no/such/store", "create the directory"}, []string{"--store", "fs:/no/such/store", w.backingDir}},
		"no source":           {1, []string{"/no/such/source", "no such directory"}, []string{"--store", store, "/no/such/source"}},
		"source is a file":    {1, []string{file, "not a directory"}, []string{"--store", store, file}},
		"cache in the source": {2, []string{"--cache-path", "inside", w.backingDir}, []string{"--store", store, "--cache-path", w.backingDir + "/cache", w.backingDir}},
		"wrong endpoint": {1, []string{"bucket", "store.s3.endpoint", "127.0.0.1:1"}, []string{
			"--store", "s3://bucket", "--store-s3-endpoint", "http://127.0.0.1:1", "--store-s3-region", "us-east-1", w.backingDir}},
	} {
		t.Run(name, func(t *testing.T) {
			w.fails(tc.code, tc.words, append([]string{"mount"}, tc.args...)...)
		})
	}
	t.Run("source in use", func(t *testing.T) {
		pid := keepOpen(t, `exec 3<"$1"; echo ready; read x; :`, file)
		w.fails(1, []string{w.backingDir, "in use", fmt.Sprintf("process %d (sh)", pid), file}, "mount", "--store", store, w.backingDir)
	})
	entries, err := os.ReadDir(w.backingDir)
	if err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(w.backingDir)
	if err != nil || info.Mode().Perm() != 0o755 || len(entries) != 4 {
		t.Errorf("the source was touched: %v, %v", entries, info.Mode())
	}
	// the store's directory for temporary files
	if entries, err := os.ReadDir(w.store); err != nil || len(entries) > 1 {
		t.Errorf("the store was touched: %v, %v", entries, err)
	}
}

// TestLock tries to mount the same backing directory on two mount points.
func TestLock(t *testing.T) {
	w := newWorld(t, 1)
	one, two := t.TempDir(), t.TempDir()
	w.mount(one)
	defer func() {
		if _, ok, _ := mountinfo.At(one); ok {
			_ = unix.Unmount(one, unix.MNT_DETACH)
		}
	}()
	w.fails(1, []string{w.backingDir, "another tierfs"}, "mount", "--store", "fs:"+w.store, w.backingDir, two)
	w.must("unmount", one)
	w.ended(0)
}
