package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// Options describe a restore.
type Options struct {
	Root   int // descriptor of the directory
	Store  objstore.Store
	Prefix string // of all keys
	// SharePrefix begins the keys of what volumes share.
	SharePrefix string
	Location    string // as in [tier.Options]
	Volume      string // the name of the volume in the store
	// As is the name of another volume, which has the same records and takes nothing over. Empty: the volume itself is taken over.
	As string
	// Typed: the operator has given the volume's name, which is asked for where nothing says whether its mount lives.
	Typed bool
	// TakeOver takes the volume also from a mount that lives.
	TakeOver bool
	// TopicIDs are Kafka's ids of topics, by their names. They choose among topics of one name, and
	// supply the id where the store has none. The volume must have the topics in NamedTopics.
	TopicIDs    map[string]string
	NamedTopics []string
	// Alone uses only the volume's own objects and references, and nothing of other replicas.
	Alone bool
	// Gaps says what becomes of a partition of which segments are missing in the store.
	Gaps Gaps
	// Older: the directory has an older state of the volume, from a snapshot or a backup. What was uploaded since replaces what it has. Without this
	// only .tierfs is made anew in a directory that is not empty.
	Older bool
	// BrokerOnly: the lost directory had no metadata log of a controller.
	BrokerOnly bool
	// OnlyInSync has the node that was the only in-sync replica of a partition, for partitions that have others, by their names. What is not known is left out.
	OnlyInSync map[string]string
	// Begin is called when nothing stands against the restore, and before anything is changed, with what an operator has to know or do before the broker
	// starts. It may be nil.
	Begin func(notes []string)
	// Prepared is called with the result before the directory can be mounted, so that no crash keeps it from the operator. It may be nil.
	Prepared func(Result)

	Log      *slog.Logger
	Progress func(done, total int64) // segments; may be nil
	Step     source.Steps            // for tests
}

// Gaps says what becomes of a partition of which segments are missing before others.
type Gaps int

// The ways to go on after a gap.
const (
	RefuseGaps Gaps = iota // the partition is left out
	CutAtGaps              // the partition ends before its first gap, and its other replicas give the rest
	KeepGaps               // consumers go over what is missing
)

// ErrIncomplete is returned together with a result: the directory can be mounted, but the broker
// would not get all of its partitions back.
var ErrIncomplete = errors.New("the restore is incomplete")

// How many partitions are planned and planted at once.
const planners, planters = 16, 8

// run is one restore.
type run struct {
	Options
	staging int // descriptor of the source that is being made
	// planted has the partitions that an interrupted run has made, local those of a directory that was not empty, both with the start of the
	// active segment. named are the incarnations that records in the directory name, with one of these.
	planted, local map[string]uint64
	named          map[marker.Incarnation]string
	form           source.FormatVersion // that the records in the directory need
	owner          unix.Stat_t
	// completing are the partitions that an earlier restore into the directory has left out.
	completing []string
	earlier    Incomplete

	rules    rules
	catalog  *catalog.Catalog
	volume   *catalog.Volume
	registry map[marker.Incarnation]source.Registration // of named
	logs     []*catalog.Log                             // to be planted
	meta     []byte                                     // content of meta.properties; nil: it is not written

	mu      sync.Mutex // guards journal and empty while partitions are planned or planted
	journal journal
	empty   map[string]uint64 // the high watermarks of the partitions that have nothing to restore
	result  Result
}

// Run restores a volume, or continues a restore that was interrupted or that left partitions out.
func Run(ctx context.Context, o Options) (result Result, err error) {
	r := &run{Options: o, empty: map[string]uint64{}, result: Result{Volume: cmp.Or(o.As, o.Volume)}}
	if r.Log == nil {
		r.Log = slog.New(slog.DiscardHandler)
	}
	if err := readJournal(o.Root, &r.journal); err != nil {
		return r.result, err
	}
	r.Older = r.Older || r.journal.Older
	if _, complete, err := source.Restoring(o.Root); err != nil {
		return r.result, err
	} else if complete {
		return r.finish()
	}
	if err := cmp.Or(unix.Fstat(o.Root, &r.owner), r.look(ctx)); err != nil {
		return r.result, err
	}
	if o.As != "" && r.inUse() && len(r.completing) == 0 {
		return r.result, errors.New("a drill (--as) needs an empty directory: the existing partitions would " +
			"upload and delete objects of the original volume; nothing was changed")
	}
	if err := r.check(ctx); err != nil {
		r.result.Stopped, r.result.Findings = r.journal.Stopped, r.journal.Findings
		return r.result, err
	}
	if o.Begin != nil {
		o.Begin(slices.Clone(r.result.Notes))
	}
	if err := r.prepare(ctx); err != nil {
		return r.result, err
	}
	return r.finish()
}

// finish moves what is prepared to its place.
func (r *run) finish() (Result, error) {
	result := r.journal.Result
	if r.Prepared != nil {
		r.Prepared(result)
	}
	if err := source.FinishRestore(r.Root, r.Step); err != nil {
		return result, err
	}
	switch {
	case len(result.Stopped) > 0:
		return result, fmt.Errorf("%w: %s. If the broker starts now, it creates these partitions empty, and only other replicas can fill them",
			ErrIncomplete, whyStopped(result.Stopped, result.Findings))
	case result.NoMetadata:
		return result, fmt.Errorf("%w: the cluster's metadata was on the lost disk and is not in the store; do not start a broker on this directory without it", ErrIncomplete)
	}
	return result, nil
}

// check reads the store and looks for everything that stands against the restore, before anything
// is changed.
func (r *run) check(ctx context.Context) error {
	now, err := objstore.Clock(ctx, r.Store, r.Prefix)
	if err != nil {
		return err
	}
	if r.catalog, err = catalog.Open(ctx, catalog.Options{Store: r.Store, Prefix: r.Prefix, SharePrefix: r.SharePrefix, Now: now}); err != nil {
		return err
	}
	if r.volume = r.catalog.Volume(r.Volume); r.volume == nil {
		return fmt.Errorf("%s has no volume %s; check the volume name, the store and the prefix; nothing was changed", cmp.Or(r.Location, "the store"), r.Volume)
	}
	r.journal.Broker = r.broker()
	if err := cmp.Or(r.sameVolume(), r.mayTake(now)); err != nil {
		return err
	}
	if err := r.plan(ctx); err != nil {
		return err
	}
	if r.restoresPartitions() {
		r.noteFindings()
	}
	r.noteUnusedFlags()
	if err := r.checkSpace(); err != nil {
		return err
	}
	r.rules.advise()
	return nil
}

// prepare makes everything below the staging directory.
func (r *run) prepare(ctx context.Context) (err error) {
	if err := source.Unpack(r.Root); err != nil { // an unmount may have left it to its broker
		return err
	}
	if r.staging, err = source.BeginRestore(r.Root, r.Step); err != nil {
		return err
	}
	defer unix.Close(r.staging)
	if err := r.Step.Do("identify", r.identify); err != nil {
		return err
	}
	if err := r.Step.Do("journal:plan", r.keepPlan); err != nil {
		return err
	}
	if err := r.Step.Do("plant", func() error { return r.whileOwner(ctx, r.plant) }); err != nil {
		return err
	}
	if err := r.rules.writeRoot(); err != nil {
		return err
	}
	if err := r.Step.Do("housekeeping", func() error { return r.writeHousekeeping(ctx) }); err != nil {
		return err
	}
	return r.Step.Do("journal:result", r.keepResult)
}
