package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/objstore/dirstore"
	"github.com/tierfs/tierfs/metrics/status"
)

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

func TestBackupText(t *testing.T) {
	for want, b := range map[string]status.Backup{
		"the oldest committed record that is in no store is 1m30s old, in a-0; refused": {State: "on", AgeSeconds: 90, Oldest: "a-0", Error: "refused"},
		"no round is complete yet":                           {State: "on"},
		"unknown: records of the last 5s may be in no store": {State: "on", AgeSeconds: 5},
		"only Kafka": {State: "unsupported", Error: "only Kafka"},
	} {
		if got := report.BackupText(&status.Status{Backup: &b}); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
