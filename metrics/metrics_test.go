package metrics

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/tierfs/tierfs/metrics/status"
)

// contract is what scripts rely on: names and their labels.
var contract = map[string]string{
	"tierfs_segments":                      "state",
	"tierfs_bytes":                         "where",
	"tierfs_stored_bytes":                  "",
	"tierfs_stored_segment_bytes":          "",
	"tierfs_upload_stalled":                "",
	"tierfs_upload_lag_bytes":              "",
	"tierfs_upload_oldest_seconds":         "",
	"tierfs_not_evictable_bytes":           "reason",
	"tierfs_fetched_bytes_total":           "topic",
	"tierfs_takeovers_total":               "",
	"tierfs_uploads_total":                 "result",
	"tierfs_evictions_total":               "",
	"tierfs_store_requests_total":          "op,result",
	"tierfs_store_request_seconds":         "op",
	"tierfs_store_bytes_total":             "op",
	"tierfs_cache_hits_total":              "",
	"tierfs_cache_misses_total":            "",
	"tierfs_cold_reads_waiting":            "",
	"tierfs_cold_read_seconds":             "",
	"tierfs_fuse_requests_total":           "op",
	"tierfs_fuse_request_seconds":          "op",
	"tierfs_batch_checksum_failures_total": "",
}

// own lists the metrics that are not part of the contract.
var own = map[string]string{
	"tierfs_housekeeping_passes_total":         "",
	"tierfs_deferred_sends_total":              "",
	"tierfs_late_sends":                        "",
	"tierfs_orphans_total":                     "",
	"tierfs_lost_objects_uploaded_again_total": "",
	"tierfs_missing_segments":                  "",
	"tierfs_new_replicas_total":                "reason,result",
	"tierfs_seed_wait_seconds_total":           "",
	"tierfs_store_retries_total":               "op",
	"tierfs_cache_read_bytes_total":            "",
	"tierfs_cache_hit_bytes_total":             "",
	"tierfs_cache_trimmed_chunks_total":        "",
	"tierfs_cache_bad_chunks_total":            "",
	"tierfs_cache_bypassed_reads_total":        "",
	"tierfs_cache_foreseen_read_total":         "",
	"tierfs_cache_foreseen_total":              "",
	"tierfs_cache_refetched_bytes_total":       "",
	"tierfs_upload_seconds":                    "",
	"tierfs_upload_bytes_total":                "",
	"tierfs_shared_segments_total":             "",
	"tierfs_shared_bytes_total":                "",
	"tierfs_compression_skipped_total":         "",
	"tierfs_upload_running":                    "",
	"tierfs_upload_queued_segments":            "",
	"tierfs_upload_rejected_segments_total":    "reason",
	"tierfs_evicted_bytes_total":               "",
	"tierfs_retired_total":                     "",
	"tierfs_rehydrations_total":                "",
	"tierfs_retire_refused_total":              "",
	"tierfs_broker_deletions_total":            "",
	"tierfs_tombstones":                        "",
	"tierfs_unstored_oldest_seconds":           "",
	"tierfs_backup_age_seconds":                "",
	"tierfs_history_bytes":                     "",
	"tierfs_recoverable_until_seconds":         "",
	"tierfs_backup_interval_seconds":           "",
	"tierfs_quarantined_segments":              "",
	"tierfs_owner":                             "",
	"tierfs_sharing_ratio":                     "",
	"tierfs_build_info":                        "version",
	"tierfs_problem":                           "code,severity",
	"tierfs_paused":                            "",
	"tierfs_status_stale_seconds":              "",
	"tierfs_store_reachable":                   "",
	"tierfs_disk_size_bytes":                   "",
	"tierfs_disk_used_bytes":                   "",
	"tierfs_disk_full":                         "",
	"tierfs_read_failures_total":               "",
	"tierfs_topic_bytes":                       "topic,where",
	"tierfs_topic_upload_lag_bytes":            "topic",
}

// useAll calls every method once.
func useAll(m *Metrics) {
	m.Store.Request("put", "ok", 1.5, 100)
	m.Store.Request("get", "not_found", 0.5, 0)
	m.Store.Retry("get")
	m.Cache.Prefetched()
	m.Cache.PrefetchHit()
	m.Cache.Hit()
	m.Cache.Miss()
	m.Cache.Read(10, 4)
	m.Cache.Trimmed(2)
	m.Cache.BadChunk()
	m.Cache.Bypass()
	m.Cache.Waiting(+1)
	m.Cache.ColdRead(0.25)
	m.Cache.Fetched("orders", 10)
	m.Cache.BadBatch()
	m.Upload.Uploaded(2, 1000)
	m.Upload.Failed("auth")
	m.Upload.Running(+1)
	m.Upload.Queue(3)
	m.Upload.CompressionSkipped()
	m.Upload.Rejected("torn")
	m.Upload.Evicted(1000)
	m.Upload.GarbageCollected(4)
	m.Tier.Rehydrated()
	m.Tier.DeletionRefused()
	m.Tier.BrokerDeleted()
	paused := status.Problem{Code: "paused", Severity: status.SeverityWarning}
	m.Tier.Collect(func() status.Status {
		return status.Status{
			Segments:              map[string]int64{"remote": 7},
			Bytes:                 map[string]int64{"cache": 99},
			NotEvictableBytes:     map[string]int64{"high watermark": 12},
			UploadLagBytes:        5,
			UploadOldestSeconds:   90,
			UnstoredOldestSeconds: 3600,
			Backup:                &status.Backup{State: "on", AgeSeconds: 7, IntervalSeconds: 60},
			UploadStalled:         true,
			Tombstones:            2,
			Quarantined:           1,
			Owner:                 true,
			Problems:              []status.Problem{paused},
			Topics:                []status.Topic{{Name: "orders", LocalBytes: 1, RemoteBytes: 2, LagBytes: 3}},
		}
	}, []status.Problem{paused})
	m.Fuse.Request(OpRead, time.Millisecond)
	m.Fuse.Takeover()
	m.Fuse.DeferredSend()
	m.Housekeeping.Passed(1, 1)
	m.Housekeeping.Missing(1)
	m.Seeding.Replicas("timeout", 1)
	m.Seeding.Waited(time.Second)
}

// The registry has exactly the listed metrics, each with its listed labels.
func TestNames(t *testing.T) {
	reg := prometheus.NewPedanticRegistry()
	useAll(New(reg))
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := make(map[string]bool)
	for _, family := range families {
		name := family.GetName()
		got[name] = true
		want, ok := contract[name]
		if !ok {
			want, ok = own[name]
		}
		if !ok {
			t.Errorf("%s is on no list", name)
			continue
		}
		var labels []string
		for _, l := range family.GetMetric()[0].GetLabel() {
			labels = append(labels, l.GetName())
		}
		if s := strings.Join(labels, ","); s != want {
			t.Errorf("%s has labels %q, want %q", name, s, want)
		}
	}
	for _, list := range []map[string]string{contract, own} {
		for name := range list {
			if !got[name] {
				t.Errorf("%s is missing", name)
			}
		}
	}
}

// All metrics follow Prometheus' conventions, as its linter checks them.
func TestLint(t *testing.T) {
	reg := prometheus.NewPedanticRegistry()
	useAll(New(reg))
	problems, err := testutil.GatherAndLint(reg)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range problems {
		t.Errorf("%s: %s", p.Metric, p.Text)
	}
}

// What is recorded through the typed fields appears in a scrape with the right labels,
// values and help.
func TestValues(t *testing.T) {
	reg := prometheus.NewPedanticRegistry()
	useAll(New(reg))
	want := `
# HELP tierfs_bytes Bytes by location: allocated bytes of local segments, bytes of remote segments, and bytes in the chunk cache.
# TYPE tierfs_bytes gauge
tierfs_bytes{where="cache"} 99
tierfs_bytes{where="local"} 0
tierfs_bytes{where="remote"} 0
# HELP tierfs_not_evictable_bytes Local bytes that cannot be evicted, by reason.
# TYPE tierfs_not_evictable_bytes gauge
tierfs_not_evictable_bytes{reason="high watermark"} 12
# HELP tierfs_owner 1 if the mount has confirmed that it owns its volume. Otherwise the mount does not upload, evict or delete.
# TYPE tierfs_owner gauge
tierfs_owner 1
# HELP tierfs_segments Segments by state.
# TYPE tierfs_segments gauge
tierfs_segments{state="active"} 0
tierfs_segments{state="remote"} 7
tierfs_segments{state="sealed"} 0
tierfs_segments{state="uploaded"} 0
# HELP tierfs_upload_oldest_seconds Age of the oldest sealed segment that is not uploaded yet.
# TYPE tierfs_upload_oldest_seconds gauge
tierfs_upload_oldest_seconds 90
# HELP tierfs_upload_stalled 1 if pending uploads have been failing for at least 60 seconds, or requests are suspended after repeated failures.
# TYPE tierfs_upload_stalled gauge
tierfs_upload_stalled 1
# HELP tierfs_uploads_total Segment uploads by result.
# TYPE tierfs_uploads_total counter
tierfs_uploads_total{result="auth"} 1
tierfs_uploads_total{result="ok"} 1
# HELP tierfs_store_bytes_total Body bytes sent to and received from the object store.
# TYPE tierfs_store_bytes_total counter
tierfs_store_bytes_total{op="get"} 0
tierfs_store_bytes_total{op="put"} 100
# HELP tierfs_evicted_bytes_total Bytes of segments evicted from the local disk.
# TYPE tierfs_evicted_bytes_total counter
tierfs_evicted_bytes_total 1000
`
	err := testutil.GatherAndCompare(reg, strings.NewReader(want),
		"tierfs_bytes", "tierfs_not_evictable_bytes", "tierfs_owner", "tierfs_segments", "tierfs_upload_oldest_seconds",
		"tierfs_upload_stalled", "tierfs_uploads_total", "tierfs_store_bytes_total", "tierfs_evicted_bytes_total")
	if err != nil {
		t.Error(err)
	}
}

// The zero Metrics, whose groups are nil, can be used without a panic.
func TestNilCountsNothing(t *testing.T) { useAll(&Metrics{}) }

// Metrics that were made without a registry can be used without a panic.
func TestUnregistered(t *testing.T) { useAll(New(nil)) }

// Topics beyond MaxTopics share one label value, and the earlier ones keep their own.
func TestTopicsAreBounded(t *testing.T) {
	reg := prometheus.NewPedanticRegistry()
	m := New(reg)
	for i := range MaxTopics + 50 {
		m.Cache.Fetched(fmt.Sprintf("topic-%d", i), 1)
	}
	m.Cache.Fetched("topic-3", 1)
	if n := testutil.CollectAndCount(m.Cache.fetched); n != MaxTopics+1 {
		t.Fatalf("%d series, want %d", n, MaxTopics+1)
	}
	if n := testutil.ToFloat64(m.Cache.fetched.WithLabelValues(OtherTopics)); n != 50 {
		t.Errorf("the others count %v, want 50", n)
	}
	if n := testutil.ToFloat64(m.Cache.fetched.WithLabelValues("topic-3")); n != 2 {
		t.Errorf("a topic of the first counts %v, want 2", n)
	}
}

// A cluster with a million topics has no more series than one with MaxTopics, and their sum stays
// right.
func TestTopicGaugesAreBounded(t *testing.T) {
	reg := prometheus.NewPedanticRegistry()
	var topics []status.Topic
	for i := range MaxTopics + 50 {
		topics = append(topics, status.Topic{Name: fmt.Sprintf("topic-%d", i), LocalBytes: 1, RemoteBytes: 10})
	}
	New(reg).Tier.Collect(func() status.Status { return status.Status{Topics: topics} }, nil)
	for range 2 { // scrapes
		if n, err := testutil.GatherAndCount(reg, "tierfs_topic_bytes"); n != 2*(MaxTopics+1) || err != nil {
			t.Errorf("%d series, want %d: %v", n, 2*(MaxTopics+1), err)
		}
	}
	if others := New(nil).Tier.bounded(topics)[MaxTopics]; !reflect.DeepEqual(others, status.Topic{Name: OtherTopics, LocalBytes: 50, RemoteBytes: 500}) {
		t.Errorf("got %+v", others)
	}
}

// Each FUSE operation has a label of its own, and an unknown one is "other".
func TestFuseOps(t *testing.T) {
	seen := make(map[string]bool)
	for op := range numFuseOps {
		if op.String() == "" || seen[op.String()] {
			t.Errorf("operation %d has the name %q", op, op)
		}
		seen[op.String()] = true
	}
	if s := FuseOp(255).String(); s != "other" {
		t.Errorf("an unknown operation is called %q", s)
	}
}

// Counting a FUSE request, which happens for each read and write, does not allocate.
func TestFuseRequestAllocatesNothing(t *testing.T) {
	f := New(prometheus.NewPedanticRegistry()).Fuse
	if n := testing.AllocsPerRun(1000, func() { f.Request(OpWrite, 30*time.Microsecond) }); n != 0 {
		t.Errorf("%v allocations a request", n)
	}
}

func BenchmarkFuseRequest(b *testing.B) {
	f := New(prometheus.NewPedanticRegistry()).Fuse
	for b.Loop() {
		f.Request(OpWrite, 30*time.Microsecond)
	}
}

// A deleted topic loses its series, and leaves its place among the MaxTopics to a later topic.
func TestDeletedTopicsLoseTheirSeries(t *testing.T) {
	m := New(nil)
	var topics []status.Topic
	m.Tier.Collect(func() status.Status { return status.Status{Topics: topics} }, nil)

	const generations = MaxTopics + 50
	for i := range generations {
		topics = []status.Topic{{Name: "lasting", LocalBytes: 1}, {Name: fmt.Sprint("topic-", i), LocalBytes: 1}}
		for _, topic := range topics {
			m.Cache.Fetched(topic.Name, 1)
		}
		testutil.CollectAndCount(&tierCollector{m.Tier})
	}

	testutil.CollectAndCount(&tierCollector{m.Tier})
	if got := m.Tier.bounded(topics); got[1].Name != topics[1].Name {
		t.Errorf("the gauges are %v, want %v", got, topics)
	}
	if n := testutil.CollectAndCount(m.Cache.fetched); n != 2 {
		t.Errorf("%d counters for 2 topics", n)
	}
	if n := testutil.ToFloat64(m.Cache.fetched.WithLabelValues("lasting")); n != generations {
		t.Errorf("the lasting topic counts %v, want %d", n, generations)
	}
}

// Each gauge of the status has the value of its own field.
func TestFigures(t *testing.T) {
	s := status.Status{
		Stored: status.Stored{Bytes: 2, SegmentBytes: 3}, UploadLagBytes: 4, UploadOldestSeconds: 5, Tombstones: 6,
		Shared: status.Shared{Ratio: 7}, Quarantined: 8, Disk: status.Disk{Size: 9, Used: 10, Full: true},
		StaleSeconds: 11, UnstoredOldestSeconds: 100, Paused: true,
		Backup:      &status.Backup{AgeSeconds: 12, IntervalSeconds: 13, HistoryBytes: 14},
		LostRecords: []status.LostRecords{{}, {RecoverableUntil: time.Unix(16, 0)}, {RecoverableUntil: time.Unix(15, 0)}, {}},
	}
	got := map[string]float64{}
	for _, f := range slices.Concat(figures, backupFigures) {
		got[strings.TrimPrefix(f.name, "tierfs_")] = f.value(&s)
	}
	for name, want := range map[string]float64{
		"stored_bytes": 2, "stored_segment_bytes": 3, "upload_lag_bytes": 4, "upload_oldest_seconds": 5, "tombstones": 6,
		"sharing_ratio": 7, "quarantined_segments": 8, "disk_size_bytes": 9, "disk_used_bytes": 10, "disk_full": 1,
		"status_stale_seconds": 11, "unstored_oldest_seconds": 111, "paused": 1,
		"backup_age_seconds": 12, "backup_interval_seconds": 13, "history_bytes": 14, "recoverable_until_seconds": 15,
	} {
		if got[name] != want {
			t.Errorf("%s is %v, want %v", name, got[name], want)
		}
	}
}
