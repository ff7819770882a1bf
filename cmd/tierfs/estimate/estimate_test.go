package estimate

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/volume/retention"
)

func options() Options {
	return Options{
		Rule: func(string) retention.Rule {
			return retention.Rule{Tiered: true, Age: 24 * time.Hour, Size: retention.Unlimited}
		},
		ShareGroup: func(cluster string) string { return cluster },
		Reserve:    func(int64) int64 { return 0 },
		Progress:   func(int64, int64) {},
		CacheSize:  1 << 12, CacheSizePercent: 20, DiskHighPercent: 100, Now: time.Now(),
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func write(t testing.TB, path string, content []byte) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	must(t, os.WriteFile(path, content, 0o644))
}

// kafkaDir makes a log directory whose partitions each have so many old segments.
func kafkaDir(t testing.TB, cluster string, segments int, partitions ...string) string {
	dir := filepath.Join(t.TempDir(), "kafka")
	write(t, dir+"/meta.properties", []byte("cluster.id="+cluster+"\n"))
	checkpoint := fmt.Sprintf("0\n%d\n", len(partitions))
	for _, p := range partitions {
		checkpoint += strings.Replace(p, "-", " ", 1) + " 1000000\n"
		for i := range uint64(segments) {
			log, index, _ := segmenttest.Kafka(i*10, 2, 5, 10)
			stem := filepath.Join(dir, p, segment.FormatBaseOffset(i*10))
			write(t, stem+".log", log)
			write(t, stem+".index", index)
			write(t, stem+".timeindex", timeIndex(segmenttest.Time(i*10+9)))
		}
	}
	write(t, dir+"/recovery-point-offset-checkpoint", []byte(checkpoint))
	write(t, dir+"/replication-offset-checkpoint", []byte(checkpoint))
	return dir
}

func run(t testing.TB, o Options, dirs ...string) *Report {
	t.Helper()
	r, err := Run(t.Context(), dirs, o)
	must(t, err)
	return r
}

func TestReplicasAreStoredOnce(t *testing.T) {
	a, b := kafkaDir(t, "one", 4, "orders-0"), kafkaDir(t, "one", 4, "orders-0")
	single, both := run(t, options(), a), run(t, options(), a, b)
	if single.Store.Segments != 3 || both.Store.Bytes != single.Store.Bytes || both.Store.SharedBytes != single.Store.Bytes {
		t.Errorf("one replica: %+v, two replicas: %+v", single.Store, both.Store)
	}
	if both.Disk.Moved != 2*single.Disk.Moved || both.Disk.Cache != 2<<12 {
		t.Errorf("one replica: %+v, two replicas: %+v", single.Disk, both.Disk)
	}
	off := options()
	off.ShareGroup = func(string) string { return "" }
	for name, r := range map[string]*Report{
		"sharing off":     run(t, off, a, b),
		"another cluster": run(t, options(), a, kafkaDir(t, "two", 4, "orders-0")),
	} {
		if r.Store.Bytes != 2*single.Store.Bytes {
			t.Errorf("%s: %+v", name, r.Store)
		}
	}
}

func TestLessThanADayOfSegmentsIsAWarning(t *testing.T) {
	dir, o := kafkaDir(t, "c", 2, "orders-0", "orders-1"), options()
	o.Now = segmenttest.Epoch.Add(time.Hour)
	if w := run(t, o, dir).Warnings; len(w) != 1 || !strings.Contains(w[0], `inaccurate for 1 topic, such as "orders"`) {
		t.Errorf("with new segments: %q", w)
	}
	o.Now = o.Now.Add(48 * time.Hour)
	if w := run(t, o, dir).Warnings; len(w) > 0 {
		t.Errorf("two days later: %q", w)
	}
}

func TestPreallocatedIndexesCountAsAllocated(t *testing.T) {
	dir := kafkaDir(t, "c", 2, "orders-0")
	must(t, os.Truncate(dir+"/orders-0/"+segment.FormatBaseOffset(10)+".index", 10<<20))
	if r := run(t, options(), dir); r.Disk.Before > 1<<20 || r.Topics[0].StayBytes[Indexes] == 0 {
		t.Errorf("%+v, %+v", r.Disk, r.Topics)
	}
}

func TestWrongDirectories(t *testing.T) {
	dir := kafkaDir(t, "c", 2, "orders-0")
	link, unmounted := filepath.Join(t.TempDir(), "link"), kafkaDir(t, "c", 2, "orders-0")
	must(t, os.Symlink(dir, link))
	must(t, os.Mkdir(unmounted+"/.tierfs", 0o700))
	streams := t.TempDir()
	write(t, streams+"/0/topics/0/partitions/0/"+segment.FormatBaseOffset(0)+".log", nil)
	for _, c := range []struct {
		dirs []string
		want error
		says string
	}{
		{[]string{t.TempDir()}, ErrNotLogDirectory, "log.dirs"},
		{[]string{dir + "/missing"}, ErrNotLogDirectory, "no such file"},
		{[]string{dir + "/meta.properties"}, ErrNotLogDirectory, "not a directory"},
		{[]string{filepath.Dir(dir)}, ErrNotLogDirectory, "a parent of one; run `tierfs estimate " + dir + "`"},
		{[]string{dir + "/orders-0"}, ErrNotLogDirectory, "a part of one; run `tierfs estimate " + dir + "`"},
		{[]string{streams + "/0/topics/0/partitions/0"}, ErrNotLogDirectory, "estimate " + streams + "`"},
		{[]string{streams + "/0/topics/0/partitions"}, ErrNotLogDirectory, "estimate " + streams + "`"},
		{[]string{dir, link}, ErrOverlap, dir},
		{[]string{unmounted}, ErrManaged, "not mounted"},
	} {
		if _, err := Run(t.Context(), c.dirs, options()); !errors.Is(err, c.want) || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%q: %v, want %q", c.dirs, err, c.says)
		}
	}
}

// The broker deletes a segment and a partition between the listing and the measurement.
func TestVanishedFilesAreLeftOut(t *testing.T) {
	dir := kafkaDir(t, "c", 4, "gone-0", "orders-0")
	d, err := openLogDir(dir, options(), nil)
	must(t, err)
	must(t, d.walk(t.Context(), ""))
	must(t, os.RemoveAll(dir+"/gone-0"))
	for _, name := range []string{segment.FormatBaseOffset(0) + ".log", segment.FormatBaseOffset(10) + ".timeindex"} {
		must(t, os.Remove(dir+"/orders-0/"+name))
	}
	must(t, measureAll(t.Context(), []*logDir{d}, options()))
	var moved int64
	for _, p := range d.partitions {
		must(t, p.err)
		moved += p.moveSegments
	}
	if moved != 2 {
		t.Errorf("%d segments move, want 2", moved)
	}
}

func TestNothingChanges(t *testing.T) {
	dir := kafkaDir(t, "c", 3, "orders-0")
	var paths []string
	must(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		paths = append(paths, path)
		return err
	}))
	snapshot := func() []unix.Stat_t {
		all := make([]unix.Stat_t, len(paths))
		for i, path := range paths {
			must(t, unix.Lstat(path, &all[i]))
		}
		return all
	}
	for _, path := range paths { // so old that relatime updates it at the next read
		must(t, os.Chtimes(path, time.Unix(1, 0), time.Time{}))
	}
	before := snapshot()
	run(t, options(), dir)
	if !reflect.DeepEqual(before, snapshot()) {
		t.Error("the estimate has changed an attribute, such as an access time")
	}
}

func TestCost(t *testing.T) {
	r := &Report{Disk: Disk{Before: 100 << 30, After: 10 << 30, PeakAfter: 50 << 30}, Store: Store{Bytes: 60 << 30, TailBytes: 20 << 30, HistoryBytes: 10 << 30, WritesPerMonth: 2000, ReadsPerMonth: 50000}}
	costWith := func(path, value string) (*Cost, []string) {
		c, err := config.Load(config.Input{File: os.DevNull, Flags: []config.Setting{{Path: path, Value: value}}})
		must(t, err)
		return CostOf(r, c)
	}
	cost, _ := costWith("prices.disk_gib_month", "0.5")
	if cost.Before != 50 || math.Abs(cost.After-(5+90*0.023+0.01+0.02)) > 1e-9 || len(cost.Assumed) != 2 {
		t.Errorf("%+v", cost)
	}
	if cost, _ := costWith("prices.reads_1000", "1"); math.Abs(cost.AfterRequests-50.01) > 1e-9 {
		t.Errorf("with a price for reads: %+v", cost)
	}
	if cost, missing := costWith("prices.currency", "EUR"); cost != nil || len(missing) != 3 {
		t.Errorf("dollar prices are used for euros: %+v, missing %q", cost, missing)
	}
}

func FuzzLastTimestamp(f *testing.F) {
	f.Add(timeIndex(segmenttest.Epoch))
	f.Add(bytes.Repeat([]byte{0x7f}, 2*timeIndexEntry))
	f.Fuzz(func(t *testing.T, index []byte) {
		if stamp, err := lastTimestamp(bytes.NewReader(index), int64(len(index))); stamp < 0 || err != nil {
			t.Errorf("%d, %v", stamp, err)
		}
	})
}

// Every segment is past its retention, which is the worst case: each time index is read.
func BenchmarkHundredThousandSegments(b *testing.B) {
	var partitions []string
	for i := range 1000 {
		partitions = append(partitions, fmt.Sprint("orders-", i))
	}
	dir := kafkaDir(b, "c", 100, partitions...)
	for b.Loop() {
		if moved := run(b, options(), dir).Topics[0].MoveSegments; moved != 99_000 {
			b.Fatalf("%d segments move", moved)
		}
	}
}

// timeIndex returns a Kafka time index with one entry.
func timeIndex(last time.Time) []byte {
	return append(binary.BigEndian.AppendUint64(nil, uint64(last.UnixMilli())), 0, 0, 0, 0)
}
