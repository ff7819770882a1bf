package main

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/admin"
)

// TestRehydrate turns tiering off for a topic on a real mount and remounts. Afterwards, a broker
// could run on the directory without tierfs.
func TestRehydrate(t *testing.T) {
	w := newWorld(t, 4)
	w.mount()
	w.must("evict", "--all", w.backingDir)
	w.fails(1, []string{"no topic matches", "tierfs status --topics"}, "rehydrate", "--topic", "none", w.backingDir)
	w.fails(2, []string{"requires MOUNTPOINT"}, "rehydrate", "--off")
	if r := w.run("rehydrate", "--topic", "none", "--bandwidth", "100", w.backingDir); !strings.Contains(r.stderr, "the limit is 100 B/s") {
		t.Errorf("got %q", r.stderr)
	}
	w.fails(2, []string{"--bandwidth", "unit"}, "rehydrate", "--bandwidth", "3 miles", w.backingDir)
	if out := w.must("rehydrate", "--bandwidth", "100 MiB/s", w.backingDir); !strings.Contains(out, "rehydrated 3 segments") {
		t.Errorf("got %s", out)
	}
	w.readBack()
	w.must("evict", "--all", w.backingDir)
	out := w.must("rehydrate", "--off", "--topic", "ord*", w.backingDir)
	if !strings.Contains(out, "rehydrated 3 segments") || !strings.Contains(out, "off for 1 partition; the objects of 3 segments") {
		t.Errorf("got %s", out)
	}
	if out := w.must("evict", "--all", w.backingDir); !strings.Contains(out, "(tiering off)") {
		t.Errorf("got %s", out)
	}
	if s := w.status(); s.Segments["remote"]+s.Segments["uploaded"] != 0 || s.Tombstones != 3 {
		t.Errorf("got %+v", s)
	}
	w.readBack()
	w.must("unmount", w.backingDir)
	w.daemon.await(t, "the backing directory is a plain directory", 1)
	if _, err := os.Lstat(filepath.Join(w.backingDir, ".tierfs")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf(".tierfs is there: %v", err)
	}
	err := filepath.WalkDir(w.store, func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() && e.Name() != ".tierfs-store" {
			t.Errorf("the store still has %s", path)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
	w.readBack()
	w.mount()
	if out := w.must("evict", "--all", w.backingDir); !strings.Contains(out, "evicted 0 segments") || !strings.Contains(out, "(tiering off)") {
		t.Errorf("after a remount: got %s", out)
	}
	w.readBack()
	w.stop()
}

// A segment with a damaged marker cannot be rehydrated, and the command reports that. After a
// repair, rehydration succeeds and the directory becomes a plain directory.
func TestRehydrateQuarantined(t *testing.T) {
	w := newWorld(t, 4)
	w.mount()
	w.must("evict", "--all", w.backingDir)
	w.stop()
	w.write("orders-0/00000000000000000040.remote", []byte("junk"))
	w.mount()
	w.fails(1, []string{"1 segment could not be rehydrated", "tierfs check --deep"}, "rehydrate", "--off", w.backingDir)
	w.stop()
	w.must("check", "--repair", "--store", "fs:"+w.store, w.backingDir)
	w.mount()
	w.must("rehydrate", "--off", w.backingDir)
	w.must("unmount", w.backingDir)
	w.daemon.await(t, "the backing directory is a plain directory", 1)
	w.readBack()
}

// If tiered storage is turned off for a topic, its remote segments stay readable, and no more
// segments are uploaded or evicted.
func TestTieredStorageOff(t *testing.T) {
	w := newWorld(t, 4)
	w.mount()
	w.must("evict", "--all", w.backingDir)
	w.stop()
	w.mount("--retention-tiered-storage=false")
	w.readBack()
	if out := w.must("evict", "--all", w.backingDir); !strings.Contains(out, "uploaded 0 segments, 0 B\nevicted 0 segments") || !strings.Contains(out, "tiered storage is off") {
		t.Errorf("got %s", out)
	}
	w.must("rehydrate", w.backingDir)
	if s := w.status(); s.Segments["remote"] != 0 || s.Segments["uploaded"] != 3 || s.UploadLagBytes != 0 {
		t.Errorf("got %+v", s)
	}
	w.readBack()
	w.stop()
}

// addTopic creates a partition through the mount, with the same segments as orders-0.
func (w *world) addTopic(topic string) {
	w.t.Helper()
	must(w.t, os.Mkdir(filepath.Join(w.backingDir, topic+"-0"), 0o755))
	for _, name := range slices.Sorted(maps.Keys(w.logs)) {
		w.write(strings.Replace(name, "orders", topic, 1), w.logs[name])
	}
	for _, name := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		w.write(name, []byte("0\n2\norders 0 1000000\n"+topic+" 0 1000000\n"))
	}
}

// After --off for all topics, later topics are not tiered, even if no earlier one is left and
// another daemon has taken over. After --off for one topic they are, and unmount says what follows.
func TestRehydrateOffAndLaterTopics(t *testing.T) {
	for topic, tiered := range map[string]bool{"": false, "*": false, "orders": true} {
		t.Run(topic, func(t *testing.T) {
			w := newWorld(t, 2)
			w.mount()
			w.must("evict", "--all", w.backingDir)
			args := []string{"rehydrate", "--off", w.backingDir}
			if topic != "" {
				args = append(args, "--topic", topic)
			}
			if out := w.must(args...); strings.Contains(out, "created later") == tiered {
				t.Errorf("got %s", out)
			}
			must(t, os.RemoveAll(filepath.Join(w.backingDir, "orders-0")))
			w.must("upgrade", w.backingDir)
			w.addTopic("later")
			if out := w.must("evict", "--all", w.backingDir); (w.status().Segments["remote"] > 0) != tiered {
				t.Errorf("got %s", out)
			}
			if r := w.run("unmount", w.backingDir); r.code == 0 && strings.Contains(r.stderr, "stays locked") != tiered {
				t.Errorf("unmount says %q", r.stderr)
			} else if r.code != 0 { // another test's mount namespace has a copy of the mount
				w.must("unmount", w.backingDir)
			}
			if _, err := os.Lstat(filepath.Join(w.backingDir, ".tierfs")); (err == nil) != tiered {
				t.Errorf(".tierfs: %v", err)
			}
		})
	}
}

func TestRehydrateSaysWhatItWaitsFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		p := &program{stderr: &out}
		report, stop := p.showRehydration((&program{stderr: io.Discard}).progress("test"))
		time.Sleep(16 * time.Second)
		for _, done := range []int64{0, 1, 2, 3, 0, 3} { // the last two are a retry, which is no progress
			report(admin.Progress{Done: done, Total: 9})
			time.Sleep(11 * time.Second)
		}
		report(admin.Progress{Done: 9, Total: 9})
		time.Sleep(time.Minute)
		stop()
		const store = "waiting for data from the store; `tierfs status` has the details\n"
		if want := "waiting for the mount to scan its directories\n" + store + store; out.String() != want {
			t.Errorf("got %q, want %q", &out, want)
		}
	})
}
