package volume

import (
	"log/slog"
	"sync"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/internal/volume/membership"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/internal/volume/payload"
	"github.com/tierfs/tierfs/internal/volume/reader"
	"github.com/tierfs/tierfs/metrics"
)

// Transfers moves the data of segments between the disk and the store: it uploads, evicts and
// rehydrates them. It checks every condition of safety itself, and the caller decides only when to
// act. All methods may be called in parallel.
type Transfers struct {
	table      *Table
	stamps     *Stamps
	markers    *markerSteps
	storeCheck *StoreCheck
	repairer   *Repairer
	damage     *Damage
	renewer    *Renewer
	compaction *compactionTracker
	disk       *disk.Disk
	reader     *reader.Reader
	startFiles *reader.StartFiles
	member     *membership.Member
	group      *share.Group
	owner      *ownership.Manager
	registry   *backing.Registry
	deletions  *deletion.Queue
	unlinked   *unlinkedFiles
	writeback  *writeback
	store      *bucket.Bucket
	cache      *chunkcache.Cache
	metrics    *metrics.Tier
	prefix     string
	log        *slog.Logger

	keepingPages sync.Map // from an *Upload to its descriptor of the segment; see keepPages
	verified     payload.Counter
	digests      runningDigests
}

// VerifiedBytes returns how many bytes the verification of segments has read so far.
func (tr *Transfers) VerifiedBytes() int64 { return tr.verified.Load() }

// Refused is the error of an operation whose conditions are not met. It does not indicate a
// failure.
type Refused struct{ Reason layout.Reason }

func (r *Refused) Error() string { return "refused: " + string(r.Reason) }

func refuse(r layout.Reason) error { return &Refused{r} }
