package tier

import (
	"context"
	"log/slog"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/objstore"
)

// Options configure a volume.
type Options struct {
	// Root is a descriptor of the source directory, opened before a mount covers
	// it. It stays the caller's and must outlive the volume.
	Root int
	// Layout is a fixed layout, or empty to decide it when its signs appear.
	Layout layout.Kind
	// QuietTime is how long a generic file must rest before it counts as sealed.
	QuietTime time.Duration

	Store  objstore.Store    // nil: nothing is tiered, remote segments cannot be read
	Cache  *chunkcache.Cache // nil together with Store
	Prefix string            // of all keys
	// Location is the URL of Store with Prefix, such as s3://bucket/prefix. The volume records it
	// and claims itself nowhere else. If it is empty, only a change of the prefixes is detected.
	Location string
	// Name is a readable name for the volume, used in keys when it is minted.
	Name string
	// Share says with whom the volume shares its objects. The zero value: with nobody.
	Share Sharing
	// TakeOwnership lets this mount take the volume over from another instance.
	TakeOwnership bool
	// Unconditional says that the store is not to be asked for conditional writes. One that
	// cannot do them need not be known as such.
	Unconditional bool

	// FetchTimeout is how long a cold read waits; 0: the layout's; negative: for ever.
	FetchTimeout time.Duration
	// MaxBlocked is how many cold reads may wait longer than BusyTimeout at once; 0:
	// the layout's.
	MaxBlocked int
	// BusyTimeout is what each read may wait, and what the others wait at most; under
	// Kafka those of one thread together.
	BusyTimeout time.Duration
	// Deny names processes that get no bytes of remote segments. Only the first 15 bytes
	// of a name count, which is what the kernel keeps of it.
	Deny []string

	// Behind lets Open return before the catalog is read, if that takes more than two seconds. Each directory is read before its names are first used, and all of them in the
	// background: see [Volume.Complete]. A takeover reads all at once, because the kernel knows files then, and not by their directories.
	Behind bool

	// Lock is a descriptor of .tierfs/lock that somebody holds locked for this process
	// (see LockFD): the volume works under that lock, which outlives it. It stays the
	// caller's. 0: Open takes the lock itself.
	Lock int
	// Takeover says that the broker lives and has files open: this process succeeds one
	// that served the volume until just now, and requests that were not answered come
	// again. The caller enters every handle ([Volume.FileOf], [File.Opened]) before it
	// starts to upload, evict or retire. Open is then quick: what takes long to decide
	// (see scanner.unfinished) is decided later.
	Takeover bool
	// Starts keeps for a successor which brokers start (see [File.OpenedBy]); nil: a
	// takeover forgets it.
	Starts StartKeeper
	// RefuseOlder is called when the volume has, or is about to get, segments that the first released version cannot
	// read: such a binary must not take the mount over. nil: none can.
	RefuseOlder func()
	// RefuseUnshared is the same for versions that know no objects of several volumes.
	RefuseUnshared func()

	// Writeback says that the kernel keeps what the broker wrote and sends it later: see
	// writeback.go for what follows from it.
	Writeback bool
	// Flush makes the kernel send all that it holds of a file, by an fsync through the
	// mount: the FSYNC then comes in, and [File.Syncing] learns of it. path is the file's
	// below the mount's root, ino its inode number: another file of that name is an
	// error. It must end with ctx, and must not run in this process, which could not be
	// killed while it waits for itself. It is called from the goroutines of Prove and
	// Evict, with no lock held. nil: what only it could do is not done.
	Flush func(ctx context.Context, path string, ino uint64) error
	// RecoverReads is called after a read of descriptor fd of process pid has failed. It restores the
	// descriptor's read-ahead, and drops length bytes at off from the page cache. It must not wait,
	// nor use the descriptor in this process. It may be nil.
	RecoverReads func(pid, fd int, off, length int64)
	// DirtyCap is how many bytes the kernel may hold at most where it writes back: Open
	// keeps a reserve for them, see [Volume.LateReserve]. 0: none.
	DirtyCap int64

	// DeleteGrace is how long an object outlives its segment.
	DeleteGrace time.Duration
	// DeletePending is how many uploads of one partition may wait for their deletion before a sweep adds no others. 0: 5000.
	DeletePending int

	Log     *slog.Logger
	Metrics *metrics.Tier // nil counts nothing
	// Step, if set, is called before and after each durable step with its name
	// ("evict:rename", then "evict:rename:done"). Tests stop or kill there.
	Step func(name string)

	takeoverCompareLimit int64           // maxTakeoverRead, of tests; 0: that
	scanGate             <-chan struct{} // of tests: with Behind, nothing is read in the background before this is closed; nil: at once
}
