//go:build ci

package size

import (
	"context"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/catalog/overview"
	"github.com/tierfs/tierfs/internal/catalog/topicreport"
	"github.com/tierfs/tierfs/internal/recovery/attach"
	"github.com/tierfs/tierfs/internal/recovery/check/drill"
	"github.com/tierfs/tierfs/upload/housekeep"
)

const prefix = catalogtest.Prefix

func options(s *bucket.Bucket, scope catalog.Scope) catalog.Options {
	return catalog.Options{Store: s, Prefix: prefix, SharePrefix: prefix, Scope: scope}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

type cost struct{ requests, keys, bytes int64 }

func within(t *testing.T, m *catalogtest.Meter, limit cost) {
	t.Helper()
	got := cost{m.Requests.Load(), m.Keys.Load(), m.Bytes.Load()}
	t.Logf("%+v of %+v", got, limit)
	if got.requests > limit.requests || got.keys > limit.keys || got.bytes > limit.bytes {
		t.Error("the work exceeds its limit")
	}
}

// retained returns the size of the heap that the result of a function keeps in use.
func retained(t *testing.T, f func() (any, error)) int64 {
	t.Helper()
	heap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC() // empties the pools
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	before := heap()
	result, err := f()
	must(t, err)
	defer runtime.KeepAlive(result)
	return heap() - before
}

// scanForSilent unmounts the last volume, and lets the first one notice that.
func scanForSilent(t *testing.T, s *bucket.Bucket, all []*catalogtest.Replica) {
	t.Helper()
	gone := all[len(all)-1]
	gone.Unmount()
	defer gone.Claim(0)
	var m housekeep.SilentMonitor
	now := func(context.Context) (time.Time, error) { return time.Now(), nil }
	must(t, m.Pass(t.Context(), housekeep.SilentOptions{Store: s, Prefix: prefix, SharePrefix: prefix, Self: all[0].Name, StoreTime: now}))
	if got := m.Volumes(); len(got) != 1 || got[0].Name != gone.Name || !got[0].Counted.IsZero() {
		t.Errorf("the silent volumes are %+v, want %s without a count", got, gone.Name)
	}
}

func TestAHundredVolumes(t *testing.T) {
	const volumes, replicas = 100, 150
	size := catalogtest.Large{Volumes: volumes, Replicas: replicas, Readable: 1}
	b := catalogtest.New(t)
	all := b.Synthesize(size)
	topic, id := catalogtest.LargeTopic(0)
	partition := topic + "-0"
	state, _ := b.Bytes(bucket.ClusterStateKey(prefix, all[0].Name))
	whole := &catalogtest.Meter{Store: b}
	wholeHeap := retained(t, func() (any, error) { return catalog.Open(t.Context(), options(bucket.Plain(whole), catalog.Scope{})) })

	t.Run("an unmounted volume", func(t *testing.T) {
		m := &catalogtest.Meter{Store: b}
		scanForSilent(t, bucket.Plain(m), all)
		within(t, m, cost{500, 3*volumes + 2*replicas, whole.Bytes.Load() / 20})
	})
	t.Run("the cluster status", func(t *testing.T) {
		m := &catalogtest.Meter{Store: b}
		_, err := overview.Read(t.Context(), bucket.Plain(m), prefix)
		must(t, err)
		within(t, m, cost{7 * volumes, 5 * volumes, whole.Bytes.Load() / 20})
	})
	t.Run("automatic seeding", func(t *testing.T) {
		m := &catalogtest.Meter{Store: b}
		c, err := catalog.OpenReplicas(t.Context(), options(bucket.Plain(m), catalog.OfPartitions(partition)))
		must(t, err)
		l, err := c.OpenLog(t.Context(), catalog.SeedQuery{Name: partition, TopicID: id, Group: catalogtest.Cluster})
		must(t, err)
		if len(l.Running) != 3 || len(l.Segments) != 2 {
			t.Errorf("the log has %d replicas and %d segments", len(l.Running), len(l.Segments))
		}
		within(t, m, cost{7 * volumes, 3*volumes + 6*replicas, whole.Bytes.Load() * 11 / 10})
	})
	t.Run("one topic", func(t *testing.T) {
		m := &catalogtest.Meter{Store: b}
		r, err := topicreport.List(t.Context(), topicreport.Options{Options: options(bucket.Plain(m), catalog.Scope{}), Topics: []string{topic}})
		must(t, err)
		if len(r.Topics) != 1 || len(r.Names) != size.Topics() || r.Topics[0].Partitions[0].End != catalogtest.LargeRecords {
			t.Errorf("the report has %d names, and the topics %+v", len(r.Names), r.Topics)
		}
		// The stored bytes need a second read of the tail indexes of the topic's volumes.
		within(t, m, cost{20 * volumes, whole.Keys.Load() * 12 / 10, whole.Bytes.Load()*12/10 + 30*int64(len(state))})
	})
	for name, open := range map[string]func() (any, error){
		"one partition": func() (any, error) {
			return catalog.Open(t.Context(), options(bucket.Plain(b), catalog.OfPartitions(partition)))
		},
		"the volumes": func() (any, error) { return catalog.Survey(t.Context(), options(bucket.Plain(b), catalog.Scope{})) },
		"the topics": func() (any, error) {
			topics, _, err := catalog.ReadTopics(t.Context(), options(bucket.Plain(b), catalog.Scope{}))
			if len(topics) != size.Topics() {
				return nil, fmt.Errorf("found %d topics: %w", len(topics), err)
			}
			return topics, err
		},
	} {
		t.Run("memory for "+name, func(t *testing.T) {
			heap := retained(t, open)
			t.Logf("%d bytes, and %d for the whole catalog", heap, wholeHeap)
			if heap > wholeHeap/10 {
				t.Error("want at most a tenth")
			}
		})
	}
}

// Allocations stand for CPU time. A replica takes about 10, or 33 if its entries are decoded.
func TestOtherPartitionsAreNotDecoded(t *testing.T) {
	const volumes, replicas = 3, 1000
	b := catalogtest.New(t)
	b.Synthesize(catalogtest.Large{Volumes: volumes, Replicas: replicas})
	perReplica := testing.AllocsPerRun(1, func() {
		_, err := catalog.Open(t.Context(), options(bucket.Plain(b), catalog.OfPartitions()))
		must(t, err)
	}) / (volumes * replicas)
	t.Logf("%.1f allocations per replica", perReplica)
	if perReplica > 22 {
		t.Error("want at most 22")
	}
}

// A few volumes can also have too many partitions for a count of the pinned bytes.
func TestCountOfPinnedBytesIsLimited(t *testing.T) {
	b := catalogtest.New(t)
	all := b.Synthesize(catalogtest.Large{Volumes: 3, Replicas: 250, Readable: 5})
	m := &catalogtest.Meter{Store: b}
	scanForSilent(t, bucket.Plain(m), all)
	within(t, m, cost{500, 10_000, 2 << 20})
}

// The drill plans an attach of all topics.
func TestDrillGrowsLinearly(t *testing.T) {
	run := func(volumes int) *catalogtest.Meter {
		b := catalogtest.New(t)
		b.Synthesize(catalogtest.Large{Volumes: volumes, Replicas: 15, Readable: volumes})
		m := &catalogtest.Meter{Store: b}
		r := drill.Run(t.Context(), drill.Options{Source: attach.Store{Store: bucket.Plain(m), Prefix: prefix, SharePrefix: prefix}})
		if len(r.Clusters) != 1 || r.Clusters[0].Error != "" {
			t.Fatalf("the report is %+v", r)
		}
		return m
	}
	small := run(10)
	const factor = 11 // a volume with more topics has larger manifests
	within(t, run(100), cost{factor * small.Requests.Load(), factor * small.Keys.Load(), factor * small.Bytes.Load()})
}
