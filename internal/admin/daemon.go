package admin

import (
	"context"

	"github.com/tierfs/tierfs/metrics/status"
)

// Daemon handles the requests to a running mount. All methods must be safe for concurrent use. A method with a
// context returns when it has finished or the context ends, and calls its callbacks from one goroutine at a time.
type Daemon interface {
	// Status describes the mount, and includes the list of topics if topics is set. It never waits
	// for the store, and only briefly for the disk; see [status.Status.StaleSeconds].
	Status(topics bool) status.Status
	// Segments lists the segments of a partition, given its path below the mount point.
	Segments(partition string) ([]Segment, error)
	// PartitionList lists all partitions of the mount.
	PartitionList() PartitionList

	// Only the web page uses these three methods. They never wait for the store.
	Partitions(topic string) []Partition
	History() History // the mount's activity during the last hour
	ClusterView() any

	// Evict uploads and evicts the segments that are due. Its result is valid with an error too.
	Evict(ctx context.Context, what EvictRequest, progress func(EvictStep)) (EvictResult, error)
	// Repair makes the repairs with which Evict begins.
	Repair(ctx context.Context, repaired func(EvictStep)) (EvictResult, error)
	// PlanEviction returns the expected result of Evict, and changes nothing.
	PlanEviction(ctx context.Context, what EvictRequest) (EvictResult, error)
	// Rehydrate turns remote segments into local files. Its progress counts bytes.
	Rehydrate(ctx context.Context, what RehydrateRequest, progress func(Progress)) (RehydrateResult, error)
	// Check verifies the markers and their objects.
	Check(ctx context.Context, what CheckRequest, report func(Finding), progress func(Progress)) (CheckResult, error)
	// DropCache removes segments from the chunk cache.
	DropCache(ctx context.Context, what CacheRequest) (DropResult, error)
	// WarmCache loads evicted segments into the chunk cache. Its result is valid with an error too.
	WarmCache(ctx context.Context, what CacheRequest, progress func(Progress)) (WarmResult, error)

	// Seed seeds replicas from the partitions of other brokers. Its progress counts segments.
	Seed(ctx context.Context, what SeedRequest, progress func(Progress)) (SeedResult, error)
	// PrepareAttach builds the partition directories of an attach plan. Its progress counts segments.
	PrepareAttach(ctx context.Context, what AttachRequest, progress func(Progress)) (AttachResult, error)
	// DiscardAttach removes those of the directories that the broker has not opened.
	DiscardAttach(ctx context.Context, what AttachRequest) (AttachResult, error)

	// Pause pauses or resumes uploads, evictions and deletions.
	Pause(paused bool)
	// TakeOwnership makes the mount the volume's owner, regardless of the previous owner.
	TakeOwnership(ctx context.Context, what OwnRequest) error
	// Reload reads the settings again and applies those that can change while mounted. After an
	// error no setting has changed.
	Reload(ctx context.Context) (Reloaded, error)
	// RescueKeys lets the identity that the settings name now open the store keys that the daemon
	// has in memory.
	RescueKeys(ctx context.Context) (RescuedKeys, error)
	// Unmount unmounts the file system, and waits until the daemon has finished its work in the store. If
	// processes are using the mount, the error wraps ErrBusy and names them.
	Unmount() (UnmountResult, error)
	// Upgrade verifies that a binary can take over the mount. The server calls commit after it has
	// sent the response; commit hands over the mount, and returns only if that fails.
	Upgrade(ctx context.Context, what UpgradeRequest) (commit func() error, err error)
}
