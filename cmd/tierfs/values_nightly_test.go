//go:build nightly

package main

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// No timestamp that a producer can send breaks a command, the page, eviction by age or a restore.
func TestAnyTimestamp(t *testing.T) {
	now := time.Now()
	w := newClusterWorld(t, 1)
	var partitions []string
	checkpoint := "orders 0 1000000\n"
	for topic, stamp := range map[string]int64{
		"seconds": now.Unix(), "micros": now.UnixMicro(), "nanos": now.UnixNano(), "zero": 0, "none": -1,
		"min": math.MinInt64, "max": math.MaxInt64, "year9999": 253402300799999,
	} {
		name := topic + "-0"
		partitions, checkpoint = append(partitions, name), checkpoint+topic+" 0 1000000\n"
		must(t, os.Mkdir(filepath.Join(w.backingDir, name), 0o755))
		w.write(name+"/partition.metadata", fmt.Appendf(nil, "version: 0\ntopic_id: %cAAAAAAAAAAAAAAAAAAAAQ", 'A'+len(partitions)))
		w.write(name+"/leader-epoch-checkpoint", []byte("0\n1\n0 0\n"))
		batch := segmenttest.KafkaBatch(0, now, [][]byte{[]byte("value")})
		binary.BigEndian.PutUint64(batch[27:], uint64(stamp))
		binary.BigEndian.PutUint64(batch[35:], uint64(stamp))
		segmenttest.KafkaSeal(batch)
		sealed := name + "/00000000000000000000.log"
		w.logs[sealed] = batch
		w.write(sealed, batch)
		must(t, os.Chtimes(filepath.Join(w.backingDir, sealed), now, now.Add(-48*time.Hour)))
		for _, empty := range []string{"0.index", "1.index", "1.log"} {
			w.write(name+"/0000000000000000000"+empty, nil)
		}
	}
	for _, file := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		w.write(file, fmt.Appendf(nil, "0\n%d\n%s", len(partitions)+1, checkpoint))
	}

	w.mount("--admin-listen", "127.0.0.1:0")
	w.showEverything(partitions)
	w.must("evict", w.backingDir) // only uploads: retention is unlimited
	w.showEverything(partitions)
	w.stop()

	w.mount("--admin-listen", "127.0.0.1:0", "--retention-default-local-retention-age", "1 d")
	w.must("evict", w.backingDir)
	for _, name := range partitions {
		var list []admin.Segment
		must(t, json.Unmarshal([]byte(w.must("ls", "--json", filepath.Join(w.backingDir, name))), &list))
		if list[0].State != "remote" {
			t.Errorf("%s was written two days ago, and is %+v", name, list[0])
		}
	}
	w.showEverything(partitions)
	w.stop()

	w.must("restore", "--from", "fs:"+w.store, "--json")
	restored := t.TempDir()
	w.must("restore", "--from", "fs:"+w.store, "--gaps", "cut", restored) // accepts that the active segments are lost
	for _, name := range partitions {
		if _, err := os.Stat(filepath.Join(restored, name, "00000000000000000000.remote")); err != nil {
			t.Error(err)
		}
	}
}
