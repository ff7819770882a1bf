//go:build ci

package main

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

// After a rollback to a snapshot, `restore --older` adds the segments that were uploaded since,
// from the manifests of a real mount. It reports only the lost data, and the next mount owns the
// volume and serves all of it.
func TestRestoreOlder(t *testing.T) {
	w := newClusterWorld(t, 1, "quiet-0")
	w.mount("--store-volume", "kafka-1")
	w.must("evict", "--all", w.backingDir)
	w.stop()
	snapshot := w.backingDir + "-snapshot"
	disktest.Run(t, "cp", "-a", w.backingDir, snapshot)

	log, index, next := segmenttest.Kafka(160, 8, 5, 200)
	const stem = "orders-0/00000000000000000160"
	w.logs[stem+".log"] = log
	w.write(stem+".log", log)
	w.write(stem+".index", index)
	w.write(fmt.Sprintf("orders-0/%020d.log", next), nil)
	w.write("replication-offset-checkpoint", []byte("0\n2\norders 0 210\nquiet 0 160\n"))
	w.mount()
	w.must("evict", "--all", w.backingDir)
	w.stop()

	if err := errors.Join(os.Rename(w.backingDir, w.backingDir+"-lost"), os.Rename(snapshot, w.backingDir)); err != nil {
		t.Fatal(err)
	}
	restore := []string{"restore", "--from", "fs:" + w.store, "--volume", "kafka-1", "--take-ownership", w.backingDir}
	w.fails(1, []string{"not empty", "--older"}, restore...)
	older := w.run(append(restore, "--older")...)
	if older.code != 1 || !strings.Contains(older.stderr, "lacks committed records") {
		t.Errorf("got %+v", older)
	}
	out := older.stdout
	if !strings.Contains(out, "1 partition, 5 segments") || !strings.Contains(out, "not in the store: orders-0: offsets 200 to 209") || strings.Contains(out, "quiet-0") {
		t.Errorf("got %s", out)
	}
	w.mount()
	w.must("evict", "--all", w.backingDir)
	w.readBack()
	if s := w.status(); !s.Owner || s.Segments["remote"] != 5+3 || s.Quarantined != 0 {
		t.Errorf("got %+v", s)
	}
	w.stop()
}
