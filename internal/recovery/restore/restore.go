package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/marker"
)

// Options configure a restore.
type Options struct {
	Root   int // descriptor of the target directory
	Store  *bucket.Bucket
	Prefix string // prefix of all keys
	// SharePrefix is the key prefix of shared objects.
	SharePrefix string
	Location    string // as in [volume.Options]
	Volume      string // the name of the volume in the store
	// As is the name of a new volume for a rehearsal. This clone has the same records, and does not
	// claim the original volume. If As is empty, the restore claims Volume itself.
	As string
	// Explicit is set if the operator has given the volume's name. That is required if the store
	// does not show whether the volume's mount is running.
	Explicit bool
	// TakeOver claims the volume even if its mount is running.
	TakeOver bool
	// TopicIDs maps topic names to Kafka's topic ids. The ids choose among topics with the same
	// name, and supply the id if the store has none. The volume must have the topics in
	// NamedTopics.
	TopicIDs    map[string]string
	NamedTopics []string
	// Alone restricts the restore to the volume's own objects and references, ignoring other
	// replicas.
	Alone bool
	// Gaps selects how to handle a partition whose log has a gap in the store.
	Gaps Gaps
	// Older is set if the directory has an older state of the volume, from a snapshot or a backup.
	// Newer uploads then replace the directory's data. Without Older, only .tierfs is recreated in
	// a directory that is not empty.
	Older bool
	// BrokerOnly is set if the lost directory did not have a controller's metadata log.
	BrokerOnly bool
	// OnlyInSync maps the name of a replicated partition to the node that was its only in-sync
	// replica. Partitions for which that is unknown are omitted.
	OnlyInSync map[string]string
	// DryRun returns the result and the error of a restore, but writes nothing to the directory or
	// the store; see dryrun.go.
	DryRun bool
	// Absent is set for a dry run into a directory that does not exist yet. Root is then its nearest
	// existing ancestor, whose owner, mode and disk it would have.
	Absent bool
	// Begin is called after all checks have passed and before anything is changed. notes are what
	// the operator must know or do before the broker starts. Begin may be nil.
	Begin func(notes []string)
	// Prepared is called with the result before the directory becomes mountable, so that a crash
	// cannot hide the result from the operator. It may be nil.
	Prepared func(Result)

	Log      *slog.Logger
	Progress func(done, total int64) // counts segments; may be nil
	Step     backing.Steps           // for tests
}

// Gaps is the policy for a partition whose log has a gap, that is, missing segments before existing
// ones.
type Gaps int

// The policies for gaps.
const (
	RefuseGaps     Gaps = iota // the partition is left out
	TruncateAtGaps             // the log ends before its first gap; other replicas supply the rest
	KeepGaps                   // consumers skip the missing offsets
)

// ErrIncomplete is returned together with a result: the directory can be mounted, but the broker
// would not get all of its partitions back.
var ErrIncomplete = errors.New("the restore is incomplete")

// ErrNoOffsets is an [ErrIncomplete] that leaves nothing to do before the mount.
var ErrNoOffsets = fmt.Errorf("%w: the consumer groups have no offsets until you follow the note on them", ErrIncomplete)

// planners and seeders are the numbers of partitions that are planned and seeded concurrently.
const planners, seeders = 16, 8

// run is the state of one restore.
type run struct {
	Options
	staging int // descriptor of the backing directory under construction
	// seeded has the partitions that an interrupted run has created, and local has the partitions
	// that the target directory already had. Both map to the base offset of the active segment.
	// named maps each incarnation that the directory's markers refer to, to the path of one such
	// marker.
	seeded, local map[string]uint64
	named         map[marker.Incarnation]string
	aside         map[string]string // the partitions that are set aside; see [setAside]
	hasShared     bool              // the directory has the marker of a shared object
	owner         backing.RootAttr  // of the directory, as the broker sees it
	origin        backing.Origin
	// hasMeta and hasQuorum are set if the directory has meta.properties and a metadata log.
	hasMeta, hasQuorum bool
	// completing lists the partitions that an earlier restore into the directory has left out.
	completing []string
	earlier    Incomplete

	rules    rules
	catalog  *catalog.Catalog
	volume   *catalog.Volume
	registry map[marker.Incarnation]bucket.Registration // entries for the incarnations in named
	logs     []*catalog.Reader                          // the logs to seed
	claims   claims
	// content of meta.properties; nil if the file is not written
	meta []byte

	unknownFiles unknownFiles

	readPoints sync.Once
	stored     *catalog.Completeness // nil if the points are unreadable

	mu      sync.Mutex // guards journal, empty and removed while partitions are planned or seeded
	journal journal
	empty   map[string]uint64   // the high watermarks of the partitions that have nothing to restore
	removed map[string][]string // see [localLog.removed], for the partitions that are kept
	result  Result
}

// Run restores a volume, or continues a restore that was interrupted or that left partitions out.
func Run(ctx context.Context, o Options) (result Result, err error) {
	r := &run{
		Options: o,
		empty:   map[string]uint64{}, removed: map[string][]string{}, aside: map[string]string{}, result: Result{Volume: cmp.Or(o.As, o.Volume)},
	}
	if r.Log == nil {
		r.Log = slog.New(slog.DiscardHandler)
	}
	complete, err := r.readDirectory(ctx)
	if err != nil {
		return r.result, err
	}
	if complete {
		lost := r.checkCompletedClaim(ctx)
		result, err := r.finish()
		return result, errors.Join(err, lost)
	}
	if err := cmp.Or(r.checkNoNewPartitions(), r.findOwner()); err != nil {
		return r.result, err
	}
	if o.As != "" && r.inUse() && len(r.completing) == 0 {
		return r.result, errors.New("a clone (--as) needs an empty directory: the existing partitions would " +
			"upload and delete objects of the original volume; nothing was changed")
	}
	if err := r.check(ctx); err != nil {
		r.reportFindings()
		return r.result, err
	}
	if o.Begin != nil {
		o.Begin(slices.Clone(r.result.Notes))
	}
	if o.DryRun {
		err = r.predict(ctx)
	} else {
		err = r.prepare(ctx)
	}
	if err != nil {
		return r.result, err
	}
	return r.finish()
}

// readDirectory reads what the directory has, and reports whether an interrupted run has completed
// the staging directory.
func (r *run) readDirectory(ctx context.Context) (complete bool, err error) {
	if r.Absent {
		return false, nil
	}
	if err := readJournal(r.Root, &r.journal); err != nil {
		return false, err
	}
	complete, err = r.readOrigin()
	if err != nil {
		return false, err
	}
	r.Older = r.Older || r.origin.Older || r.journal.Older
	if complete {
		return true, nil
	}
	return false, r.scanLocal(ctx)
}

// finish moves the contents of the staging directory into place.
func (r *run) finish() (Result, error) {
	result := r.journal.Result
	if r.Prepared != nil {
		r.Prepared(result)
	}
	if !r.DryRun {
		if err := backing.FinishRestore(r.Root, r.Step); err != nil {
			return result, err
		}
	}
	omitted := slices.DeleteFunc(slices.Clone(result.Findings), func(f catalog.Finding) bool { return f.Kind != catalog.RemovedFiles })
	pending := slices.DeleteFunc(slices.Clone(result.Findings), func(f catalog.Finding) bool { return f.Kind != catalog.Pending })
	lacksGroups := slices.ContainsFunc(result.Findings, func(f catalog.Finding) bool { return f.Kind == catalog.GroupOffsets })
	switch {
	case len(result.Stopped) > 0:
		return result, fmt.Errorf("%w: %s. If the broker starts now, it creates these partitions empty, and only other replicas can fill them",
			ErrIncomplete, whyStopped(result.Stopped, result.Findings))
	case result.NoMetadata:
		return result, fmt.Errorf("%w: the cluster's metadata was on the lost disk and is not in the store; do not start a broker on this directory, and see docs/recover.md#a-lost-cluster", ErrIncomplete)
	case len(omitted) > 0:
		return result, fmt.Errorf("%w: the directory can be mounted, but lacks records whose files were removed%s", ErrIncomplete, formatFindings(omitted))
	case len(pending) > 0 && r.Gaps != TruncateAtGaps: // the heartbeat may be that of a lost or restored disk
		return result, fmt.Errorf("%w: some logs end before a hole%s. If another replica has the rest, mount the directory. Otherwise unmount "+
			"the other replicas, and run the command again with `--older --gaps keep`", ErrIncomplete, formatFindings(pending))
	case len(r.journal.DamagedBackups) > 0:
		return result, fmt.Errorf("%w: the directory can be mounted, but may lack the newest records, because the backup of %s is damaged",
			ErrIncomplete, strings.Join(r.journal.DamagedBackups, ", "))
	case len(r.journal.Behind) > 0:
		return result, fmt.Errorf("%w: the directory can be mounted, but lacks committed records, which only another replica "+
			"can have; for example %s", ErrIncomplete, slices.Min(r.journal.Behind))
	case len(r.journal.TieredByBroker) > 0:
		return result, fmt.Errorf("%w: the directory can be mounted, but lacks the partitions that Iggy tiers itself, such as %s",
			ErrIncomplete, slices.Min(r.journal.TieredByBroker))
	case len(r.journal.Split) > 0:
		return result, splitError(r.journal.Split)
	case lacksGroups:
		return result, ErrNoOffsets
	}
	return result, nil
}

// check reads the store, plans the restore and checks all its preconditions. It changes nothing.
func (r *run) check(ctx context.Context) error {
	now, err := r.now(ctx)
	if err != nil {
		return err
	}
	r.catalog, err = catalog.Open(ctx, catalog.Options{Store: r.Store, Prefix: r.Prefix, SharePrefix: r.SharePrefix, Now: now})
	if err != nil {
		return err
	}
	r.volume = r.catalog.Volume(r.Volume)
	if r.volume == nil {
		return fmt.Errorf("%s has no volume %s%s; `tierfs restore --from STORE` lists the volumes; nothing was changed",
			cmp.Or(r.Location, "the store"), r.Volume, r.suggestVolume())
	}
	r.journal.Broker = r.broker()
	r.journal.Began = cmp.Or(r.journal.Began, now)
	r.readClaims()
	if err := cmp.Or(r.checkSameVolume(), r.checkClaim(now)); err != nil {
		return err
	}
	if err := r.plan(ctx); err != nil {
		return err
	}
	if r.restoresPartitions() {
		r.reportUnknown()
		r.noteFindings()
	}
	r.noteRemoved()
	r.noteUnusedFlags()
	if err := r.checkSpace(); err != nil {
		return err
	}
	r.rules.advise(ctx)
	return nil
}

// prepare builds the complete data directory in the staging directory.
func (r *run) prepare(ctx context.Context) (err error) {
	// an unmount may have handed the directory back to the broker
	if err := backing.Unpack(r.Root); err != nil {
		return err
	}
	if err := r.guard(); err != nil {
		return err
	}
	if err := r.putBackRemoved(ctx); err != nil {
		return err
	}
	r.origin.Empty = !r.inUse()
	r.origin.Older = r.Older
	r.staging, err = backing.BeginRestore(r.Root, r.origin, r.Step)
	if err != nil {
		return err
	}
	defer unix.Close(r.staging)
	if err := r.Step.Do("identify", r.writeIdentity); err != nil {
		return err
	}
	if err := r.Step.Do("journal:plan", r.savePlan); err != nil {
		return err
	}
	if err := r.Step.Do("plant", func() error { return r.whileOwner(ctx, r.seed) }); err != nil {
		return err
	}
	if err := r.rules.writeRoot(); err != nil {
		return err
	}
	if err := r.writeUnknownRoot(); err != nil {
		return err
	}
	if err := r.Step.Do("housekeeping", func() error { return r.writeHousekeeping(ctx) }); err != nil {
		return err
	}
	return r.Step.Do("journal:result", r.saveResult)
}
