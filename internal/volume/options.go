package volume

import (
	"context"
	"log/slog"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
	"github.com/tierfs/tierfs/internal/volume/membership"
	"github.com/tierfs/tierfs/internal/volume/retention"
	"github.com/tierfs/tierfs/metrics"
)

// Options configure a volume.
type Options struct {
	// Root is a descriptor of the backing directory, opened before a mount covers the directory. It
	// belongs to the caller, and must stay open as long as the volume is.
	Root int
	// Mountpoint is where the volume is mounted; see [ownership.Options].
	Mountpoint string
	// Pacer makes background work yield to the broker on the volume's disk. If it is nil, the volume has its own.
	Pacer *diskpacer.Pacer
	// Layout is a fixed layout. If it is empty, the layout is detected when the broker's files
	// appear.
	Layout layout.Kind
	// QuietTime is how long a file of the generic layout must be unmodified before it counts as
	// sealed.
	QuietTime time.Duration

	Store  *bucket.Bucket    // if nil, nothing is tiered and remote segments cannot be read
	Cache  *chunkcache.Cache // nil if and only if Store is nil
	Prefix string            // the prefix of the volume's keys
	// Location is the URL of Store with Prefix, such as s3://bucket/prefix. The volume records it
	// and claims itself nowhere else. If it is empty, only a change of the prefixes is detected.
	Location string
	// Name is a readable name for the volume's keys. It applies when the volume's identity is
	// generated.
	Name string
	// Share selects the volumes with which this volume shares objects. The zero value disables
	// sharing.
	Share membership.Sharing
	// TakeOwnership lets this mount take the volume over from another instance.
	TakeOwnership bool
	// Unconditional disables conditional writes to the store. It need not be set for a store that
	// does not support them.
	Unconditional bool

	// FetchTimeout is the timeout of a cold read. 0 selects the layout's default, and a negative
	// value means no timeout. Other programs than the broker exceed the default while the store delivers.
	FetchTimeout time.Duration
	// MaxBlocked is the number of the broker's cold reads that may wait longer than BusyTimeout at
	// the same time. 0 selects the layout's default.
	MaxBlocked int
	// BusyTimeout is how long every cold read may wait, and is the timeout of the reads beyond
	// MaxBlocked. Under Kafka, it applies to the reads of one thread together.
	BusyTimeout time.Duration
	// Deny names the processes that may not read remote segments. Only the first 15 bytes of a name
	// count, because the kernel keeps no more.
	Deny []string

	// Behind lets Open return before the scan is complete, if the scan takes more than two seconds.
	// The scan continues in the background, and a directory is always scanned before its names are
	// first used. See [Scanner.Wait]. At a takeover, Open does not wait for the scan at all: see
	// [Namespace.AwaitState].
	Behind bool

	// Lock is a descriptor of .tierfs/lock that another process has locked for this one (see
	// [disk.Disk.LockFD]). The volume works under that lock, which outlives it. The descriptor
	// belongs to the caller. If Lock is 0, Open takes the lock itself.
	Lock int
	// Takeover is set if this process succeeds a daemon that served the volume until just now. The
	// broker is running and has files open, and unanswered requests are replayed. The caller must
	// register every open handle ([Table.Inherit], [File.Opened]) before it starts to upload, evict
	// or delete. To return quickly, Open postpones the recovery of large segments whose eviction or
	// rehydration was interrupted.
	Takeover bool
	// HandedBack is set if the last unmount has unlocked the directory, so that a broker may have run on it.
	HandedBack bool
	// Starts records the broker startups in progress for a successor (see [File.OpenedBy]). If it
	// is nil, a takeover forgets them.
	Starts coldread.StartupTable

	// Writeback is set if the kernel's write-back cache is enabled. writeback.go describes the
	// consequences.
	Writeback bool
	// Flush makes the kernel write back all dirty pages of a file, with an fsync through the mount.
	// The resulting FSYNC request reaches [File.Syncing]. path is relative to the mount's root, and
	// Flush must fail if the file at path does not have the inode number ino.
	//
	// Flush must return when ctx ends. The fsync must not run in this process, which could not be
	// killed while it waits for itself. Verify and Evict call Flush with no lock held. If Flush is
	// nil, operations that need it are refused.
	Flush func(ctx context.Context, path string, ino uint64) error
	// Resize is like Flush, but truncates or extends the file through the mount. With the write-back
	// cache, only that corrects the kernel's size of a repaired segment. It may be nil.
	Resize func(ctx context.Context, path string, ino uint64, size int64) error
	// WriteFile is like Flush, but gives a file its content through the mount, so that the kernel's caches
	// stay valid. It creates a missing file with the owner and mode of like. If content is nil, it does no
	// more. It may be nil.
	WriteFile func(ctx context.Context, path string, content []byte, like *unix.Stat_t) error
	// DirtyCap is the limit on the kernel's dirty pages in bytes, if the write-back cache is used.
	// Open reserves disk space for them (see [reserve.Reserve.ForWriteback]). 0 reserves none.
	DirtyCap int64

	// DeleteGrace is the grace period between the deletion of a segment and the deletion of its
	// object.
	DeleteGrace time.Duration
	// DeletePending is the number of pending deletions of one partition at which the orphan sweep
	// adds no more. 0 means 5000.
	DeletePending int
	// KeepDeleted is how long the uploads of a deleted Kafka topic stay in the store, also of a topic
	// that was deleted earlier. A negative value releases them all. With 0, no further topic is kept,
	// and those that are kept already stay until their recorded time.
	KeepDeleted time.Duration
	// History returns how long the uploads of the segments that Kafka removes from a topic stay in the
	// store. It must not block. If it is nil, no further segment is kept, and those that are kept already
	// stay until their recorded time.
	History func(topic string) time.Duration

	// Compaction returns the rule for the compacted partitions of a topic. topicID is empty if it
	// is unknown. The function is called often, with the segment table's lock held, and must not
	// block. If it is nil, compacted partitions are not tiered. See [Partition.ApplyCompaction].
	Compaction func(topic, topicID string) retention.Compaction

	// IndexMemory limits the bytes of index files that seeding and attaching have in memory. 0 selects
	// [seed.DefaultIndexMemory].
	IndexMemory int64

	// Clock dates what the volume stores, and decides when it expires. It may be nil.
	Clock *clock.Clock

	Log     *slog.Logger
	Metrics *metrics.Tier // may be nil
	// Step, if set, is called before and after each durable step with the step's name
	// ("evict:rename", then "evict:rename:done"). Crash tests stop or kill the process there.
	Step func(name string)

	// takeoverCompareLimit lets tests override the size of the largest interrupted segment that a
	// takeover reads. 0 selects the default.
	takeoverCompareLimit int64
	// scanGate lets tests delay the background scan until they close the channel. It may be nil.
	scanGate <-chan struct{}
}
