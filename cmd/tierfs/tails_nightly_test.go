//go:build nightly

package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/objstore/dirstore"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// The backup of a real mount stores records that the broker has not synced, and the last ones at the
// unmount. A mount that disables the backup deletes them, although the volume has no uploaded segment.
func TestBackupOfAMount(t *testing.T) {
	w := newWorld(t, 1)
	const active = "orders-0/00000000000000000000.log"
	w.write("meta.properties", []byte("node.id=1\ncluster.id=c\n"))
	w.write("orders-0/partition.metadata", []byte("version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ"))
	w.write("replication-offset-checkpoint", []byte("0\n1\norders 0 40\n"))
	w.mount("--backup-enabled", "--backup-interval", "2s", "--admin-listen", "127.0.0.1:0")
	f, err := os.OpenFile(filepath.Join(w.backingDir, active), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	log := w.logs[active]
	produce := func(base uint64, checkpoint string) {
		more, _, _ := segmenttest.Kafka(base, 2, 5, 200)
		if _, err := f.WriteAt(more, int64(len(log))); err != nil {
			t.Fatal(err)
		}
		log = append(log, more...)
		w.write("checkpoint.tmp", []byte("0\n1\norders 0 "+checkpoint+"\n"))
		if err := os.Rename(filepath.Join(w.backingDir, "checkpoint.tmp"), filepath.Join(w.backingDir, "replication-offset-checkpoint")); err != nil {
			t.Fatal(err)
		}
	}
	produce(40, "50")
	wait.Eventually(t, "the tail is stored", func() bool { return bytes.Equal(w.storedTail(), log) })
	wait.Eventually(t, "the status says so", func() bool { return w.status().Backup.Packs > 0 && w.status().Backup.AgeSeconds == 0 })
	_, scrape := w.page("/metrics")
	if text := w.must("status", w.backingDir); gauge(t, scrape, "tierfs_backup_age_seconds") != 0 || !strings.Contains(text, "all committed records are in the store") {
		t.Errorf("got %s", text)
	}
	if out := w.must("check", "--deep", w.backingDir); strings.Contains(out, " 0 objects") {
		t.Errorf("the backup was not checked: %s", out)
	}
	produce(50, "60")
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	w.stop()
	if !bytes.Equal(w.storedTail(), log) {
		t.Error("the unmount has not stored the last records")
	}

	w.mount("--backup-enabled=false", "--backup-interval", "2s")
	w.daemon.await(t, "the tails of this volume were deleted", 1)
	w.stop()
	for _, pattern := range []string{"tail-*", "pack-*"} {
		if left, _ := filepath.Glob(filepath.Join(w.store, "*", "*", ".tierfs", pattern)); len(left) > 0 {
			t.Errorf("the store still has %v", left)
		}
	}
}

// Each statement about the backup names the topic of a trial that has ended with rehydrate --off.
func TestBackupNamesWhatItExcludes(t *testing.T) {
	w := newWorld(t, 1)
	w.write("meta.properties", []byte("node.id=1\ncluster.id=c\n"))
	w.write("orders-0/partition.metadata", []byte("version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ"))
	w.checkpoint()
	w.mount()
	w.must("rehydrate", "--off", w.backingDir)
	w.stop()

	says := func(fix string, args ...string) {
		wait.Eventually(t, fmt.Sprint(args, " names the topic"), func() bool {
			out := strings.Join(strings.Fields(w.run(args...).stdout), " ")
			return strings.Contains(out, "orders") && strings.Contains(out, fix) && !strings.Contains(out, "all committed")
		})
	}
	for fix, tiered := range map[string]bool{"turn-tiering-on-again": true, "change that setting, and follow": false} {
		settings := filepath.Join(t.TempDir(), "tierfs.toml")
		text := fmt.Appendf(nil, "[backup]\nenabled = true\ninterval = \"2 s\"\n[retention]\ntiered_storage = %t\n", tiered)
		if err := os.WriteFile(settings, text, 0o600); err != nil {
			t.Fatal(err)
		}
		says(fix, "doctor", "--config", settings, w.backingDir)

		w.mount("--config", settings)
		wait.Eventually(t, "a round is complete", func() bool { return !w.status().Backup.LastRound.IsZero() })
		says(fix, "status", w.backingDir)
		says(fix, "doctor", w.backingDir)
		says(fix, "status", "--from", w.status().Store.Location)
		if w.hasProblem("backup-incomplete") != tiered {
			t.Errorf("with tiered_storage = %t, the problems are %v", tiered, w.status().Problems)
		}
		w.stop()
	}
}

// storedTail returns the batches of the only partition in the only tail index of the store.
func (w *world) storedTail() (log []byte) {
	w.t.Helper()
	found, _ := filepath.Glob(filepath.Join(w.store, "*", "*", ".tierfs", "tail-*")) // the pattern is valid
	if len(found) != 1 {
		return nil
	}
	store, err := dirstore.Open(w.store)
	if err != nil {
		w.t.Fatal(err)
	}
	defer store.Close()
	at, _ := tail.ParseIndexKey(strings.TrimPrefix(found[0], w.store+"/"))
	x, err := at.ReadIndex(w.t.Context(), bucket.Plain(store), 0)
	if err != nil {
		w.t.Fatal(err)
	}
	for _, piece := range x.Partitions[0].Pieces {
		data, err := at.ReadPiece(w.t.Context(), bucket.Plain(store), x, piece)
		if err != nil {
			w.t.Fatal(err)
		}
		log = append(log, data...)
	}
	return log
}
