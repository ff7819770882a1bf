package layout_test

import (
	"errors"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
)

func rules(t testing.TB, kind layout.Kind) *layout.Broker {
	t.Helper()
	r, err := layout.Find(kind, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// classified is one row for Classify.
type classified struct {
	path   string
	want   layout.Partition
	reason layout.Reason
}

func classify(t *testing.T, kind layout.Kind, rows []classified) {
	t.Helper()
	r := rules(t, kind)
	for _, c := range rows {
		t.Run(c.path, func(t *testing.T) {
			if p, reason := r.Classify(c.path); p != c.want || reason != c.reason {
				t.Fatalf("%+v, %q", p, reason)
			}
		})
	}
}

func part(topic, number string) layout.Partition {
	return layout.Partition{Topic: topic, Number: number}
}

// Kafka's directory names give topic and number, and the reason why internal, deleted or
// stray ones are not tiered.
func TestKafkaClassify(t *testing.T) {
	long := strings.Repeat("x", 249)
	none := layout.Partition{}
	classify(t, layout.Kafka, []classified{
		{"orders-0", part("orders", "0"), ""},
		{"orders-12", part("orders", "12"), ""},
		{"orders.eu_west-v2-3", part("orders.eu_west-v2", "3"), ""},
		{"orders--1", part("orders-", "1"), ""},
		{"_-0", part("_", "0"), ""},
		{"1-2", part("1", "2"), ""},
		{"audit-delete-0", part("audit-delete", "0"), ""},
		{"orders-2147483647", part("orders", "2147483647"), ""},
		{long + "-0", part(long, "0"), ""},
		{"__mine-0", part("__mine", "0"), ""},

		{"__cluster_metadata-0", part("__cluster_metadata", "0"), layout.InternalTopic},
		{"__consumer_offsets-49", part("__consumer_offsets", "49"), layout.InternalTopic},
		{"__transaction_state-7", part("__transaction_state", "7"), layout.InternalTopic},
		{"__share_group_state-7", part("__share_group_state", "7"), layout.InternalTopic},
		{"__mirror_state-7", part("__mirror_state", "7"), layout.InternalTopic},

		{"orders-0.1d3f9f4d9d6d4d0f9d6f4d0f9d6f4d0f-delete", part("orders", "0"), layout.Deleted},
		{"a.b-c-0.1d3f9f4d9d6d4d0f9d6f4d0f9d6f4d0f-delete", part("a.b-c", "0"), layout.Deleted},
		{"xxxx.1d3f9f4d9d6d4d0f9d6f4d0f9d6f4d0f-delete", none, layout.Deleted},
		{"orders-0.1d3f9f4d9d6d4d0f9d6f4d0f9d6f4d0f-future", part("orders", "0"), ""},
		{"__consumer_offsets-0.1d3f9f4d9d6d4d0f9d6f4d0f9d6f4d0f-future", part("__consumer_offsets", "0"), layout.InternalTopic},
		{"xxxx.1d3f9f4d9d6d4d0f9d6f4d0f9d6f4d0f-future", none, layout.Future},
		// The topic name may be truncated.
		{long[:255-2-1-32-7] + "-0.1d3f9f4d9d6d4d0f9d6f4d0f9d6f4d0f-future", part(long[:213], "0"), layout.Future},
		{"orders-0.1d3f9f4d9d6d4d0f9d6f4d0f9d6f4d0f-stray", part("orders", "0"), layout.Stray},
		{"-delete", none, layout.Deleted},

		{"", none, layout.NotPartition},
		{".", none, layout.NotPartition},
		{"orders", none, layout.NotPartition},
		{"orders-", none, layout.NotPartition},
		{"-0", none, layout.NotPartition},
		{"..-0", none, layout.NotPartition},
		{"orders-x", none, layout.NotPartition},
		{"orders-1x", none, layout.NotPartition},
		{"orders-01", none, layout.NotPartition},
		{"orders-2147483648", none, layout.NotPartition},
		{"or ders-0", none, layout.NotPartition},
		{"ord\u00e9rs-0", none, layout.NotPartition},
		{"x" + long + "-0", none, layout.NotPartition},
		{"orders-0/below", none, layout.NotPartition},
		{"below/orders-0", none, layout.NotPartition},
		{"/orders-0", none, layout.NotPartition},
		{"lost+found", none, layout.NotPartition},
	})
}

// Only a segment's files that end in .cleaned or .swap show that a partition is
// compacted.
func TestKafkaDisqualifies(t *testing.T) {
	r := rules(t, layout.Kafka)
	for name, want := range map[string]layout.Reason{
		"00000000000000000042.log.cleaned":       layout.Compaction,
		"00000000000000000042.index.cleaned":     layout.Compaction,
		"00000000000000000042.timeindex.swap":    layout.Compaction,
		"00000000000000000042.log.swap":          layout.Compaction,
		"00000000000000000042.log":               "",
		"00000000000000000042.log.deleted":       "",
		"00000000000000000042.snapshot":          "",
		"leader-epoch-checkpoint":                "",
		"partition.metadata.swap":                "",
		"cleaner-offset-checkpoint.cleaned":      "",
		"00000000000000000042.log.cleaned.other": "",
	} {
		t.Run(name, func(t *testing.T) {
			if got := r.Disqualifies(name); got != want {
				t.Fatalf("%q", got)
			}
		})
	}
}

// files is a volume root for Bounds.
type files map[string]string

func (f files) read(name string) ([]byte, error) {
	if s, ok := f[name]; ok {
		return []byte(s), nil
	}
	return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
}

// A segment may be evicted only if it is below both checkpoints and the cleaner does not list its
// partition. A missing entry prevents eviction.
func TestKafkaBounds(t *testing.T) {
	const recovery, watermark, cleaner = "recovery-point-offset-checkpoint", "replication-offset-checkpoint", "cleaner-offset-checkpoint"
	both := files{recovery: "0\n2\na.b-c 0 100\nd 1 100\n", watermark: "0\n2\na.b-c 0 90\nd 1 200\n"}
	for _, c := range []struct {
		what  string
		files files
		p     layout.Partition
		next  uint64
		want  layout.Reason
	}{
		{"below both", both, part("a.b-c", "0"), 89, ""},
		{"at the high watermark", both, part("a.b-c", "0"), 90, ""},
		{"above the high watermark", both, part("a.b-c", "0"), 91, layout.HighWatermark},
		{"above both", both, part("a.b-c", "0"), 101, layout.RecoveryPoint},
		{"at the recovery point", both, part("d", "1"), 100, ""},
		{"above the recovery point", both, part("d", "1"), 101, layout.RecoveryPoint},
		{"another number", both, part("d", "2"), 1, layout.RecoveryPoint},
		{"another topic", both, part("e", "1"), 1, layout.RecoveryPoint},
		{"highest", both, part("d", "1"), math.MaxUint64, layout.RecoveryPoint},
		{"no recovery points", files{watermark: both[watermark]}, part("d", "1"), 1, layout.RecoveryPoint},
		{"no high watermarks", files{recovery: both[recovery]}, part("d", "1"), 1, layout.HighWatermark},
		{"no file", files{}, part("d", "1"), 1, layout.RecoveryPoint},
		{"partition without high watermark", files{recovery: both[recovery], watermark: "0\n0\n"}, part("d", "1"), 1, layout.HighWatermark},
	} {
		t.Run(c.what, func(t *testing.T) {
			b, err := rules(t, layout.Kafka).Bounds(layout.CheckpointsIn(c.files.read))
			if err != nil {
				t.Fatal(err)
			}
			if got := b.Evictable(c.p, time.Time{}, c.next); got != c.want {
				t.Fatalf("%q", got)
			}
		})
	}
	t.Run("compacted", func(t *testing.T) {
		with := maps.Clone(both)
		with[cleaner] = "0\n1\nd 1 3\n"
		b, err := rules(t, layout.Kafka).Bounds(layout.CheckpointsIn(with.read))
		if err != nil {
			t.Fatal(err)
		}
		if got, other := b.Evictable(part("d", "1"), time.Time{}, 1), b.Evictable(part("a.b-c", "0"), time.Time{}, 1); got != layout.Compaction || other != "" {
			t.Fatalf("%q, and of another partition %q", got, other)
		}
	})
	for _, name := range []string{recovery, watermark, cleaner} {
		t.Run("damaged "+name, func(t *testing.T) {
			_, err := rules(t, layout.Kafka).Bounds(layout.CheckpointsIn(files{name: "0\n1\n"}.read))
			if !errors.Is(err, kafka.ErrCheckpoint) || !strings.Contains(err.Error(), name) {
				t.Fatal(err)
			}
		})
	}
	t.Run("unreadable", func(t *testing.T) {
		_, err := rules(t, layout.Kafka).Bounds(layout.CheckpointsIn(func(string) ([]byte, error) { return nil, fs.ErrPermission }))
		if !errors.Is(err, fs.ErrPermission) {
			t.Fatal(err)
		}
	})
}

// Each checkpoint counts only if it is at least as new as the partition.
func TestKafkaBoundsOfRecreatedPartition(t *testing.T) {
	p, created := part("t", "0"), time.Now().Add(-time.Hour)
	for stale, want := range map[string]layout.Reason{
		"": "", "recovery-point-offset-checkpoint": layout.RecoveryPoint, "replication-offset-checkpoint": layout.HighWatermark,
	} {
		b, err := rules(t, layout.Kafka).Bounds(func(name string) (layout.Checkpoint, error) {
			c := layout.Checkpoint{Offsets: map[layout.Partition]uint64{p: 100}, Written: created}
			if name == stale {
				c.Written = created.Add(-time.Millisecond)
			}
			return c, nil
		})
		if err != nil {
			t.Fatal(err)
		}

		b = layout.IgnoreCompaction(b)
		if got := b.Evictable(p, created, 100); got != want {
			t.Errorf("with an outdated %q: got %q, want %q", stale, got, want)
		}
		if got := b.Evictable(p, created.Add(24*time.Hour), 100); got != "" {
			t.Errorf("after the clock was set back: %q", got)
		}
	}
}

// A directory counts as moving only while the broker is still copying a partition into it.
func TestKafkaMoving(t *testing.T) {
	m := rules(t, layout.Kafka)
	for path, want := range map[string]bool{
		"t-0.0123456789abcdef0123456789abcdef-future": true, "t-0.0123456789abcdef0123456789abcdef-delete": false, "t-0": false, "future-0": false,
	} {
		if got := m.Moving(path); got != want {
			t.Errorf("%s: %v, want %v", path, got, want)
		}
	}
}

// TestKafkaRealBounds reads what a broker wrote while it ran.
func TestKafkaRealBounds(t *testing.T) {
	b, err := rules(t, layout.Kafka).Bounds(layout.CheckpointsIn(func(name string) ([]byte, error) {
		return os.ReadFile(filepath.Join("testdata", name))
	}))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		p    layout.Partition
		next uint64
		want layout.Reason
	}{
		{part("compacted", "0"), 120, ""},
		{part("compacted", "0"), 121, layout.RecoveryPoint},
		{part("tx-1", "0"), 20, ""},
		{part("tx-1", "0"), 252, layout.RecoveryPoint},
		{part("plain.topic", "0"), 200, layout.RecoveryPoint},
	} {
		if got := b.Evictable(c.p, time.Time{}, c.next); got != c.want {
			t.Errorf("%v before %d: %q", c.p, c.next, got)
		}
	}
}

// Kafka's layout keeps its suffixes and default limits, and allows gaps between segments
// but no overlap.
func TestKafkaConstants(t *testing.T) {
	r := rules(t, layout.Kafka)
	if r.Kind() != layout.Kafka || r.Format() != segment.Kafka || r.IndexSuffix() != ".index" || r.AnchorSuffix() != "" {
		t.Error("names")
	}
	if !slices.Equal(r.SidecarSuffixes(), []string{".index", ".timeindex", ".txnindex", ".snapshot"}) {
		t.Error("wrong sidecar files")
	}
	if r.FetchTimeout() != 20*time.Second || r.MaxBlocked(1) != 4 || r.MaxBlocked(64) != 4 || !r.ReadsOneByOne() || r.FirstFetch() != 2<<20 || r.FirstResponse() != 1<<20 || r.QuietTime() != 0 {
		t.Error("limits")
	}
	for topic, want := range map[string]bool{"__cluster_metadata": true, "__consumer_offsets": false, "t": false} {
		if r.UsedFirst(part(topic, "0")) != want {
			t.Errorf("%s: used first is not %v", topic, want)
		}
	}
	if r.Follows(9, 10, false) != "" || r.Follows(9, 20, false) != "" || r.Follows(9, 9, false) != layout.Overlap || r.Follows(9, 3, true) != layout.Overlap {
		t.Error("sealing")
	}
}

// Classify allocates at most once, in each layout.
func TestClassifyIsCheap(t *testing.T) {
	for path, kind := range map[string]layout.Kind{
		"orders.eu-west-12":                 layout.Kafka,
		"streams/1/topics/2/partitions/3":   layout.Iggy,
		"any/directory":                     layout.Generic,
		"orders-0.1d3f9f4d9d6d4d0f9-delete": layout.Kafka,
	} {
		r := rules(t, kind)
		if n := testing.AllocsPerRun(100, func() { r.Classify(path) }); n > 1 {
			t.Errorf("%s: %v allocations", path, n)
		}
	}
}
