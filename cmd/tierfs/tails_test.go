package main

import (
	"path/filepath"
	"strings"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/objstore/dirstore"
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
