//go:build system

package backup_test

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/testutil/replicatest"
	"github.com/tierfs/tierfs/upload/backup"
)

func TestKafkasList(t *testing.T) {
	w := &world{T: t, store: sim.New(sim.Options{})}
	v := replicatest.New(t, w.store, "v", 2)
	v.Close()
	const future = ".0123456789abcdef0123456789abcdef-future"
	long := strings.Repeat("x", 249)
	for _, dir := range []string{"arriving-0" + future, long[:255-len("-0"+future)] + "-0" + future} {
		w.must(os.Mkdir(filepath.Join(v.Dir, dir), 0o755))
		w.must(os.WriteFile(filepath.Join(v.Dir, dir, backing.SegmentName(0)), nil, 0o644))
	}
	w.must(os.Symlink(t.TempDir(), filepath.Join(v.Dir, "linked-0")))
	v.Open()
	v.Start()
	volume := &backup.Tiered{Volume: v.Volume, Root: v.Root, Off: func(topic string) bool { return topic == "off" }}

	checkpoint := filepath.Join(v.Dir, bucket.WatermarkFile)
	topics := []string{"t", "linked", "gone", "off", "arriving", long, "__consumer_offsets"}
	content := fmt.Sprintf("0\n%d\n%s 0 20\n", len(topics), strings.Join(topics, " 0 20\n"))
	w.must(os.WriteFile(checkpoint, []byte(content), 0o644))
	want := func(when string, names ...string) {
		t.Helper()
		listed, err := volume.Watermarks()
		if got := slices.Sorted(maps.Keys(listed)); !slices.Equal(got, names) || err != nil {
			t.Errorf("%s: got %v, %v", when, got, err)
		}
	}
	want("while the broker writes the list", "gone-0", "linked-0", "t-0")

	age := func(by time.Duration, paths ...string) {
		for _, path := range paths {
			w.must(os.Chtimes(path, time.Time{}, time.Now().Add(-by)))
		}
		v.Close()
		v.Open()
		v.Start()
		volume.Volume, volume.Root = v.Volume, v.Root
	}
	wantUnknown := func(when string) {
		t.Helper()
		if listed, err := volume.Watermarks(); err == nil {
			t.Errorf("%s: got %v", when, listed)
		}
	}
	created := filepath.Join(v.Dir, replicatest.Partition, bucket.TopicFile)
	active := filepath.Join(v.Dir, replicatest.Partition, backing.SegmentName(2*replicatest.PerSegment))

	age(time.Hour, checkpoint, active)
	wantUnknown("in a directory that is newer than the list")
	age(2*time.Hour, created)
	want("after the broker has stopped", "linked-0", "t-0")
	age(time.Minute, active)
	wantUnknown("while the log grows and the list does not")

	for _, damaged := range []string{"", "0\n2\nt 0 20\n"} {
		w.must(os.WriteFile(checkpoint, []byte(damaged), 0o644))
		wantUnknown("with the list " + damaged)
	}

	w.must(os.Remove(checkpoint))
	volume.Off = func(string) bool { return true }
	want("without a list and without records")
}
