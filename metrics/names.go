package metrics

// desc is one metric's name, meaning and labels.
type desc struct {
	name   string
	help   string
	labels []string
}

// The object store.
var (
	descStoreRequests = desc{"tierfs_store_requests_total", "Requests to the object store by operation and result (ok or the error's class).", []string{"op", "result"}}
	descStoreSeconds  = desc{"tierfs_store_request_seconds", "How long a request to the object store took.", []string{"op"}}
	descStoreBytes    = desc{"tierfs_store_bytes_total", "Bytes of bodies sent to and read from the object store.", []string{"op"}}
	descStoreRetries  = desc{"tierfs_store_retries_total", "Tries beyond the first of a request to the object store.", []string{"op"}}
)

// The chunk cache and cold reads.
var (
	descCacheHits          = desc{"tierfs_cache_hits_total", "Chunk reads that were answered from the cache.", nil}
	descCacheMisses        = desc{"tierfs_cache_misses_total", "Chunk reads that had to go to the store.", nil}
	descCacheTrimmed       = desc{"tierfs_cache_trimmed_chunks_total", "Chunks that were dropped to keep the cache within its budget.", nil}
	descCacheBad           = desc{"tierfs_cache_bad_chunks_total", "Chunks that failed their checksum on the cache's disk and were fetched again.", nil}
	descCacheBypassed      = desc{"tierfs_cache_bypassed_reads_total", "Reads that went past the cache because its disk failed or was full.", nil}
	descCacheRefetched     = desc{"tierfs_cache_refetched_bytes_total", "Bytes fetched again within an hour of being dropped because the cache was full.", nil}
	descCacheForeseen      = desc{"tierfs_cache_foreseen_total", "Fetches for reads that were only expected.", nil}
	descCacheForeseenRight = desc{"tierfs_cache_foreseen_read_total", "Such fetches whose bytes were then read.", nil}
	descColdWaiting        = desc{"tierfs_cold_reads_waiting", "Reads that are waiting for the store now.", nil}
	descColdSeconds        = desc{"tierfs_cold_read_seconds", "How long a read waited for the store.", nil}
	descFetchedBytes       = desc{"tierfs_fetched_bytes_total", "Bytes fetched from the store for reads.", []string{"topic"}}
	descChecksumFailures   = desc{"tierfs_batch_checksum_failures_total", "Batches from the store whose own checksum did not match.", nil}
)

// Uploads, evictions, deletions.
var (
	descUploads        = desc{"tierfs_uploads_total", "Segment uploads by result.", []string{"result"}}
	descUploadSeconds  = desc{"tierfs_upload_seconds", "How long the successful upload of a segment took.", nil}
	descUploadBytes    = desc{"tierfs_upload_bytes_total", "Bytes of segments uploaded and verified.", nil}
	descAdopted        = desc{"tierfs_shared_segments_total", "Segments that were not uploaded, because another volume had uploaded the same bytes.", nil}
	descAdoptedBytes   = desc{"tierfs_shared_bytes_total", "Bytes of these segments.", nil}
	descUploadRunning  = desc{"tierfs_upload_running", "Uploads that are running now.", nil}
	descUploadQueue    = desc{"tierfs_upload_queued_segments", "Sealed segments that wait for their upload.", nil}
	descUploadRejected = desc{"tierfs_upload_rejected_segments_total", "Sealed segments that did not verify and were uploaded as they are, or that are too large for the store, by reason.", []string{"reason"}}
	descEvictions      = desc{"tierfs_evictions_total", "Segments whose local copy was dropped.", nil}
	descEvictedBytes   = desc{"tierfs_evicted_bytes_total", "Bytes of local copies that were dropped.", nil}
	descRetired        = desc{"tierfs_retired_total", "Segments whose objects were deleted from the store.", nil}
)

// Comparisons of the store with the volume's records.
var (
	descPasses        = desc{"tierfs_housekeeping_passes_total", "Passes of housekeeping, those that failed included.", nil}
	descOrphans       = desc{"tierfs_orphans_total", "Uploads in the store that nothing named, and that are deleted.", nil}
	descUploadedAgain = desc{"tierfs_lost_objects_uploaded_again_total", "Segments that are uploaded again because the store has lost their object.", nil}
	descMissing       = desc{"tierfs_missing_segments", "Segments that are in the store by their record, and of which the last whole comparison did not find an object of that size.", nil}
)

// Where the bytes are. These are read at each scrape.
var (
	descSegments      = desc{"tierfs_segments", "Segments by state.", []string{"state"}}
	descBytes         = desc{"tierfs_bytes", "Bytes by where they are: allocated bytes of local logs, bytes of remote segments, bytes in the chunk cache.", []string{"where"}}
	descNotEvictable  = desc{"tierfs_not_evictable_bytes", "Local bytes that may not be evicted, by reason.", []string{"reason"}}
	descStalled       = desc{"tierfs_upload_stalled", "1 while uploads are due and fail: for 60 seconds or more, or the store's breaker is open.", nil}
	descLag           = desc{"tierfs_upload_lag_bytes", "Bytes of sealed segments that are not uploaded.", nil}
	descOldest        = desc{"tierfs_upload_oldest_seconds", "Age of the oldest sealed segment that is not uploaded.", nil}
	descUnstored      = desc{"tierfs_unstored_oldest_seconds", "Age of the oldest segment that is in no store, since it was begun; active ones count. 0: there is none.", nil}
	descTombstones    = desc{"tierfs_tombstones", "Retired uploads whose objects are still to be deleted.", nil}
	descRetireRefused = desc{"tierfs_retire_refused_total", "Attempts to delete an upload's objects that the store refused.", nil}
	descDeletions     = desc{"tierfs_broker_deletions_total", "Segments that the broker deleted.", nil}
	descRehydrations  = desc{"tierfs_rehydrations_total", "Remote segments brought back as local files.", nil}
	descOwner         = desc{"tierfs_owner", "1 while the mount is known to own its volume; any other uploads, evicts and deletes nothing.", nil}
	descSharingRatio  = desc{"tierfs_sharing_ratio", "Bytes stored per byte of log, for recent shared segments. 1: all replicas use the same objects. 0: nothing was measured.", nil}
	descQuarantined   = desc{"tierfs_quarantined_segments", "Segments whose bytes cannot be found: a hole or an invalid marker.", nil}
)

// How the mount is. These are read at each scrape.
var (
	descBuild         = desc{"tierfs_build_info", "1, with the version of the daemon.", []string{"version"}}
	descProblem       = desc{"tierfs_problem", "1 while the mount has this problem: what `tierfs status` begins with. docs/trouble.md has a section for each code.", []string{"code", "severity"}}
	descPaused        = desc{"tierfs_paused", "1 while uploads, evictions and deletions are paused.", nil}
	descReachable     = desc{"tierfs_store_reachable", "1 if the store has answered the last request.", nil}
	descDiskSize      = desc{"tierfs_disk_size_bytes", "Size of the source's disk, without what is kept for root.", nil}
	descDiskUsed      = desc{"tierfs_disk_used_bytes", "Bytes of the source's disk that are used, by whomever.", nil}
	descDiskFull      = desc{"tierfs_disk_full", "1 while the broker's writes fail because the disk or a quota has no room.", nil}
	descReadFailures  = desc{"tierfs_read_failures_total", "Reads of evicted data that were answered with an error.", nil}
	descTopicBytes    = desc{"tierfs_topic_bytes", "Bytes of a topic's segments: allocated ones of local logs, and those that are only in the store.", []string{"topic", "where"}}
	descTopicLagBytes = desc{"tierfs_topic_upload_lag_bytes", "Bytes of a topic's sealed segments that are not uploaded.", []string{"topic"}}
)

// Requests of the kernel.
var (
	descFuseRequests = desc{"tierfs_fuse_requests_total", "Requests of the kernel by operation.", []string{"op"}}
	descFuseSeconds  = desc{"tierfs_fuse_request_seconds", "How long a request of the kernel took.", []string{"op"}}
	descTakeovers    = desc{"tierfs_takeovers_total", "Times that a daemon took the mount over from another one.", nil}
)
