package metrics

import "github.com/tierfs/tierfs/metrics/status"

// desc is one metric's name, meaning and labels.
type desc struct {
	name   string
	help   string
	labels []string
}

// A figure is a gauge without labels, whose value each scrape reads from the status.
type figure struct {
	name  string
	help  string
	value func(s *status.Status) float64
}

func (f figure) desc() desc { return desc{f.name, f.help, nil} }

// The object store.
var (
	descStoreRequests = desc{"tierfs_store_requests_total", "Requests to the object store, by operation and result (ok or an error class).", []string{"op", "result"}}
	descStoreSeconds  = desc{"tierfs_store_request_seconds", "Latency of requests to the object store.", []string{"op"}}
	descStoreBytes    = desc{"tierfs_store_bytes_total", "Body bytes sent to and received from the object store.", []string{"op"}}
	descStoreRetries  = desc{"tierfs_store_retries_total", "Retries of requests to the object store.", []string{"op"}}
)

// The chunk cache and cold reads.
var (
	descCacheHits         = desc{"tierfs_cache_hits_total", "Reads of evicted data that did not wait for the store, because the data was cached or had been read ahead.", nil}
	descCacheMisses       = desc{"tierfs_cache_misses_total", "Reads of evicted data that waited for the store.", nil}
	descCacheReadBytes    = desc{"tierfs_cache_read_bytes_total", "Bytes of evicted data that were read through the chunk cache.", nil}
	descCacheHitBytes     = desc{"tierfs_cache_hit_bytes_total", "Bytes of evicted data that were read without a download. The first read of data that was read ahead does not count. Divide by tierfs_cache_read_bytes_total for the hit rate.", nil}
	descCacheTrimmed      = desc{"tierfs_cache_trimmed_chunks_total", "Chunks dropped to keep the chunk cache within its size limit.", nil}
	descCacheBad          = desc{"tierfs_cache_bad_chunks_total", "Cached chunks that failed their checksum and were fetched again.", nil}
	descCacheBypassed     = desc{"tierfs_cache_bypassed_reads_total", "Downloads that were not written to the chunk cache because its disk failed, was full or was busy.", nil}
	descCacheRefetched    = desc{"tierfs_cache_refetched_bytes_total", "Bytes fetched again within an hour of being dropped from the full chunk cache.", nil}
	descCachePrefetches   = desc{"tierfs_cache_foreseen_total", "Prefetches of data that a consumer is expected to read.", nil}
	descCachePrefetchHits = desc{"tierfs_cache_foreseen_read_total", "Prefetches whose data was later read.", nil}
	descColdWaiting       = desc{"tierfs_cold_reads_waiting", "Reads currently waiting for the store.", nil}
	descColdSeconds       = desc{"tierfs_cold_read_seconds", "Time that reads of evicted data waited for the store.", nil}
	descFetchedBytes      = desc{"tierfs_fetched_bytes_total", "Bytes fetched from the store for reads.", []string{"topic"}}
	descChecksumFailures  = desc{"tierfs_batch_checksum_failures_total", "Record batches fetched from the store that failed their checksum.", nil}
)

// Uploads, evictions, deletions.
var (
	descUploads        = desc{"tierfs_uploads_total", "Segment uploads by result.", []string{"result"}}
	descUploadSeconds  = desc{"tierfs_upload_seconds", "Duration of successful segment uploads.", nil}
	descUploadBytes    = desc{"tierfs_upload_bytes_total", "Bytes of segments that this mount uploaded and verified, before compression. Excludes segments that another replica had uploaded.", nil}
	descAdopted        = desc{"tierfs_shared_segments_total", "Segments that needed no upload because another replica had uploaded an identical segment.", nil}
	descAdoptedBytes   = desc{"tierfs_shared_bytes_total", "Bytes that needed no upload because another replica had uploaded an identical segment.", nil}
	descUploadRunning  = desc{"tierfs_upload_running", "Uploads in flight.", nil}
	descUploadQueue    = desc{"tierfs_upload_queued_segments", "Sealed segments queued for upload.", nil}
	descUploadRejected = desc{"tierfs_upload_rejected_segments_total", "Sealed segments that failed verification and were uploaded unverified, or that are too large for the store, by reason.", []string{"reason"}}
	descUncompressed   = desc{"tierfs_compression_skipped_total", "Upload attempts without the configured compression, because the disk had no space for a temporary file, or writing it failed.", nil}
	descEvictions      = desc{"tierfs_evictions_total", "Segments evicted from the local disk.", nil}
	descEvictedBytes   = desc{"tierfs_evicted_bytes_total", "Bytes of segments evicted from the local disk.", nil}
	descCollected      = desc{"tierfs_retired_total", "Segments garbage-collected from the store.", nil}
)

// Comparison of the store with the volume's markers.
var (
	descPasses        = desc{"tierfs_housekeeping_passes_total", "Housekeeping passes, including failed passes.", nil}
	descOrphans       = desc{"tierfs_orphans_total", "Orphaned uploads (in the store, but referenced by no segment) found and scheduled for deletion.", nil}
	descUploadedAgain = desc{"tierfs_lost_objects_uploaded_again_total", "Segments uploaded again because their object was missing from the store.", nil}
	descMissing       = desc{"tierfs_missing_segments", "Uploaded segments whose object was missing or had the wrong size in the last complete verification of the store.", nil}
)

// The disk I/O of tierfs itself.
var (
	descBackgroundBytes = desc{"tierfs_background_disk_bytes_total", "Bytes that background work read from or wrote to the disk. Reads from the page cache do not count.", []string{"work", "direction"}}
	descBackgroundWait  = desc{"tierfs_background_disk_wait_seconds_total", "Time during which background work was held back, to leave the disk to the broker.", []string{"work"}}
)

// Automatic seeding.
var (
	descNewReplicas = desc{"tierfs_new_replicas_total", "New replicas of existing partitions, by result: seeded from the store, or copied by Kafka. The label reason says why Kafka copied.", []string{"result", "reason"}}
	descSeedWait    = desc{"tierfs_seed_wait_seconds_total", "Time that the broker waited for automatic seeding.", nil}
)

// Segment states and locations.
var (
	descSegments        = desc{"tierfs_segments", "Segments by state.", []string{"state"}}
	descBytes           = desc{"tierfs_bytes", "Bytes by location: allocated bytes of local segments, bytes of remote segments, and bytes in the chunk cache.", []string{"where"}}
	descNotEvictable    = desc{"tierfs_not_evictable_bytes", "Local bytes that cannot be evicted, by reason.", []string{"reason"}}
	descDeletionRefused = desc{"tierfs_retire_refused_total", "Uploads that the store refused to delete.", nil}
	descDeletions       = desc{"tierfs_broker_deletions_total", "Segments that the broker deleted.", nil}
	descRehydrations    = desc{"tierfs_rehydrations_total", "Remote segments rehydrated to the local disk.", nil}
)

// The health of the mount. Each scrape reads these values.
var (
	descBuild         = desc{"tierfs_build_info", "Always 1. The label has the version of the daemon.", []string{"version"}}
	descProblem       = desc{"tierfs_problem", "1 while the mount has this problem, as listed by `tierfs status`. docs/reference/problems.md has a section for each code.", []string{"code", "severity"}}
	descReadFailures  = desc{"tierfs_read_failures_total", "Reads of evicted data that returned an error.", nil}
	descTopicBytes    = desc{"tierfs_topic_bytes", "Bytes of a topic's segments by location: allocated bytes of local segments, and bytes of remote segments.", []string{"topic", "where"}}
	descTopicLagBytes = desc{"tierfs_topic_upload_lag_bytes", "Bytes of a topic's sealed segments that are not uploaded yet.", []string{"topic"}}
)

// figures are in every scrape.
var figures = []figure{
	{"tierfs_stored_bytes", "Bytes of the objects of uploaded and remote segments, after compression and encryption. A shared object counts in full.", func(s *status.Status) float64 { return float64(s.Stored.Bytes) }},
	{"tierfs_stored_segment_bytes", "Bytes of uploaded and remote segments, as the broker sees them.", func(s *status.Status) float64 { return float64(s.Stored.SegmentBytes) }},
	{"tierfs_upload_stalled", "1 if pending uploads have been failing for at least 60 seconds, or requests are suspended after repeated failures.", func(s *status.Status) float64 { return zeroOrOne(s.UploadStalled) }},
	{"tierfs_upload_lag_bytes", "Bytes of sealed segments that are not uploaded yet.", func(s *status.Status) float64 { return float64(s.UploadLagBytes) }},
	{"tierfs_upload_oldest_seconds", "Age of the oldest sealed segment that is not uploaded yet.", func(s *status.Status) float64 { return s.UploadOldestSeconds }},
	{"tierfs_unstored_oldest_seconds", "Time since the creation of the oldest segment that is not in the store, including active segments. 0 if there is none.", unstoredSeconds},
	{"tierfs_late_sends", "Kafka's sends that wait for their data, while their network thread serves other connections.", func(s *status.Status) float64 { return float64(s.LateSends) }},
	{"tierfs_tombstones", "Uploaded segments that wait for their deletion from the store.", func(s *status.Status) float64 { return float64(s.Tombstones) }},
	{"tierfs_owner", "1 if the mount has confirmed that it owns its volume. Otherwise the mount does not upload, evict or delete.", func(s *status.Status) float64 { return zeroOrOne(s.Owner) }},
	{"tierfs_sharing_ratio", "Bytes stored per byte of log, for recent shared segments. Lower is better: 1 if all replicas use the same objects, 0 if nothing was measured.", func(s *status.Status) float64 { return s.Shared.Ratio }},
	{"tierfs_quarantined_segments", "Quarantined segments: the segment file is missing, or its marker is invalid.", func(s *status.Status) float64 { return float64(s.Quarantined) }},
	{"tierfs_status_stale_seconds", "0 if the gauges of the segments, the disk and the problems are current. While the daemon waits for I/O, they have their last known values, and this is their age.", func(s *status.Status) float64 { return s.StaleSeconds }},
	{"tierfs_paused", "1 while uploads, evictions and deletions are paused.", func(s *status.Status) float64 { return zeroOrOne(s.Paused) }},
	{"tierfs_store_reachable", "1 if the store responded to the last request.", func(s *status.Status) float64 { return zeroOrOne(s.Store.Reachable) }},
	{"tierfs_disk_size_bytes", "Size of the backing file system, excluding blocks reserved for root.", func(s *status.Status) float64 { return float64(s.Disk.Size) }},
	{"tierfs_disk_used_bytes", "Used bytes of the backing file system, including files that tierfs does not manage.", func(s *status.Status) float64 { return float64(s.Disk.Used) }},
	{"tierfs_disk_full", "1 while the broker's writes fail because the disk is full or a quota is exceeded.", func(s *status.Status) float64 { return zeroOrOne(s.Disk.Full) }},
}

// backupFigures are in a scrape while the backup is on.
var backupFigures = []figure{
	{"tierfs_backup_age_seconds", "Age of the oldest committed record that is not backed up yet. 0 if there is none. Absent without backup.enabled.", func(s *status.Status) float64 { return s.Backup.AgeSeconds }},
	{"tierfs_backup_interval_seconds", "The setting backup.interval. Absent without backup.enabled.", func(s *status.Status) float64 { return s.Backup.IntervalSeconds }},
	{"tierfs_history_bytes", "Bytes that the store has only because of backup.history. Other volumes may count the same shared objects. Absent without backup.enabled.", func(s *status.Status) float64 { return float64(s.Backup.HistoryBytes) }},
	{"tierfs_recoverable_until_seconds", "The Unix time by which a sudden loss of records must be undone. 0 if the history has no such loss. Absent without backup.enabled.", recoverableUntil},
}

// FUSE requests.
var (
	descFuseRequests  = desc{"tierfs_fuse_requests_total", "FUSE requests from the kernel, by operation.", []string{"op"}}
	descDeferredSends = desc{"tierfs_deferred_sends_total", "Reads that tierfs failed on purpose to free a Kafka network thread, as under TLS before Kafka 4.5. The consumer reconnects.", nil}
	descFuseSeconds   = desc{"tierfs_fuse_request_seconds", "Latency of FUSE requests, by operation.", []string{"op"}}
	descTakeovers     = desc{"tierfs_takeovers_total", "Takeovers of the mount by a new daemon.", nil}
)
