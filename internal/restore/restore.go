package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/inventory"
	"github.com/tierfs/tierfs/internal/plant"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/tier"
)

// Options describe a restore.
type Options struct {
	Root   int // descriptor of the directory
	Store  objstore.Store
	Prefix string // of all keys
	// SharePrefix begins the keys of what volumes share.
	SharePrefix string
	Volume      string // the name of the volume in the store
	// As is the name of another volume, which has the same records and takes nothing over. Empty: the volume itself is taken over.
	As string
	// Typed: the operator has given the volume's name, which is asked for where nothing says whether its mount lives.
	Typed bool
	// TakeOver takes the volume also from a mount that lives.
	TakeOver bool
	// TopicIDs are Kafka's ids of topics, by their names, for segments that do not say it.
	TopicIDs map[string]string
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
	RefuseGaps Gaps = iota // nothing is restored
	CutAtGaps              // the partition ends before its first gap, and its other replicas give the rest
	KeepGaps               // consumers go over what is missing
)

// Result says what was restored, by this run and those that it goes on from. Its first notes are those that Options.Begin was called with.
type Result = source.Restored

// planters is how many partitions are planted at once.
const planters = 8

// run is one restore.
type run struct {
	Options
	staging int // descriptor of the source that is being made
	// planted has the partitions that an interrupted run has made, local those of a directory that was not empty, both with the start of the
	// active segment. named are the incarnations that records in the directory name, with one of these.
	planted, local map[string]uint64
	named          map[marker.Incarnation]string
	form           source.Form // that the records in the directory need
	owner          unix.Stat_t
	meta           []byte // content of meta.properties; nil: it is not written
	journal        source.Journal
	result         Result
}

// Run restores a volume, or goes on with a restore that was interrupted.
func Run(ctx context.Context, o Options) (result Result, err error) {
	r := &run{Options: o, result: Result{Volume: cmp.Or(o.As, o.Volume)}}
	if r.Log == nil {
		r.Log = slog.New(slog.DiscardHandler)
	}
	if r.journal, err = source.ReadJournal(o.Root); err != nil {
		return r.result, err
	}
	r.Older = r.Older || r.journal.Older
	if _, complete, err := source.Restoring(o.Root); err != nil {
		return r.result, err
	} else if complete {
		return r.finish()
	}
	if err := unix.Fstat(o.Root, &r.owner); err != nil {
		return r.result, err
	}
	if err := r.look(ctx); err != nil {
		return r.result, err
	}
	if o.As != "" && r.inUse() {
		return r.result, errors.New("a drill (--as) needs an empty directory: the partitions here would upload and delete among the original's objects; nothing was changed")
	}
	contents, err := inventory.Read(ctx, inventory.Options{Store: o.Store, Prefix: o.Prefix, SharePrefix: o.SharePrefix, Volume: o.Volume, Skip: r.isThere})
	if err != nil {
		return r.result, err
	}
	contents.Owner.Broker = r.broker(contents)
	if err := r.check(ctx, contents); err != nil {
		return r.result, err
	}
	if o.Begin != nil {
		o.Begin(slices.Clone(r.result.Notes))
	}
	if err := r.prepare(ctx, contents); err != nil {
		return r.result, err
	}
	return r.finish()
}

// finish moves what is prepared to its place.
func (r *run) finish() (Result, error) {
	if r.Prepared != nil {
		r.Prepared(r.journal.Result)
	}
	return r.journal.Result, source.FinishRestore(r.Root, r.Step)
}

// prepare makes everything below the staging directory.
func (r *run) prepare(ctx context.Context, c *inventory.Contents) (err error) {
	if err := source.Return(r.Root); err != nil { // an unmount may have left it to its broker
		return err
	}
	if r.staging, err = source.BeginRestore(r.Root, r.Step); err != nil {
		return err
	}
	defer unix.Close(r.staging)
	if err := r.Step.Do("identify", func() error { return r.identify(c) }); err != nil {
		return err
	}
	if err := r.Step.Do("journal:plan", func() error { return r.keepPlan(c) }); err != nil {
		return err
	}
	err = r.Step.Do("plant", func() error {
		return r.whileOwner(ctx, func(ctx context.Context, v *tier.Volume) error { return r.plant(ctx, v, c) })
	})
	if err != nil {
		return err
	}
	if err := r.writeRoot(c); err != nil {
		return err
	}
	if err := r.Step.Do("housekeeping", func() error { return r.writeHousekeeping(ctx) }); err != nil {
		return err
	}
	return r.Step.Do("journal:result", r.keepResult)
}

// check looks for everything that stands against the restore, before anything is changed.
func (r *run) check(ctx context.Context, c *inventory.Contents) error {
	if err := r.explained(c); err != nil {
		return err
	}
	if len(c.Partitions)+len(r.planted) == 0 && !r.inUse() {
		return fmt.Errorf("the store has no partition of volume %s that can be restored%s", r.Volume, list(c.Notes))
	}
	var gaps, unnamed []string
	for _, p := range c.Partitions {
		if len(p.Missing) > 0 {
			gaps = append(gaps, fmt.Sprintf("%s: offsets %d to %d", p.Path, p.Missing[0].From, p.Missing[0].To))
			if r.Gaps == CutAtGaps {
				c.Partial = true
				p.Cut()
			}
		}
		if len(p.Files[plant.MetadataFile]) > 0 {
			continue
		}
		topic, _ := topicOf(p.Path)
		id := cmp.Or(r.TopicIDs[topic], p.TopicID)
		if id == "" {
			unnamed = with(unnamed, topic)
			continue
		}
		p.Files[plant.MetadataFile] = plant.Metadata(id)
	}
	// What is left after a cut may be less than the directory has.
	c.Partitions = slices.DeleteFunc(c.Partitions, func(p *inventory.Partition) bool {
		active, ok := r.local[p.Path]
		return ok && p.Next <= active
	})
	switch {
	case len(gaps) > 0 && r.Gaps == RefuseGaps:
		return fmt.Errorf("segments are missing in the store before others%s; with `--gaps cut` these partitions end before that, and their other replicas give "+
			"the rest; without other replicas use `--gaps keep`: consumers then go over what is missing", list(gaps))
	case len(unnamed) > 0:
		return fmt.Errorf("nothing in the store says the ids of these topics, without which the broker would not know its partitions%s; "+
			"give them with --topic-id TOPIC=ID, or --topic-id @FILE with the output of `kafka-topics.sh --describe`", list(unnamed))
	}
	if !r.inUse() || r.Older {
		r.result.Notes = append(r.result.Notes, r.found(c)...)
		r.noteOnlyReplicas(c)
	}
	if !r.inUse() {
		r.meta = r.metaProperties(c)
	}
	return r.mayTake(ctx, c)
}

// plant makes the partitions.
func (r *run) plant(ctx context.Context, v *tier.Volume, c *inventory.Contents) error {
	state, err := sys.Open(r.staging, source.StateDir+"/"+source.PartitionsDir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(state)
	if err := plant.Sweep(r.staging); err != nil {
		return err
	}
	broker, err := source.BrokerOf(r.Root, "", 0)
	if err != nil {
		return err
	}
	for inc, at := range r.named {
		registration, _ := r.registration(c, inc, at)
		if broker != nil {
			registration.Layout = broker.Kind()
		}
		if err := source.WriteJSON(state, inc.String(), registration); err != nil {
			return err
		}
	}
	total, done := int64(0), atomic.Int64{}
	for _, p := range c.Partitions {
		total += int64(len(p.Records))
	}
	planted := func() {
		if n := done.Add(1); r.Progress != nil {
			r.Progress(n, total)
		}
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(planters)
	for _, p := range c.Partitions {
		g.Go(func() error {
			if err := r.plantPartition(ctx, v, state, p, planted); err != nil {
				return fmt.Errorf("%s: %w", p.Path, err)
			}
			return nil
		})
	}
	return g.Wait()
}

// plantPartition makes a partition's directory. registry is a descriptor of the registry of what is restored; planted is called after each segment.
func (r *run) plantPartition(ctx context.Context, v *tier.Volume, registry int, p *inventory.Partition, planted func()) error {
	for inc, registration := range p.Registry { // first: no record may name an incarnation that nothing explains
		registration.Apart = r.As != ""
		if err := source.WriteJSON(registry, inc, registration); err != nil {
			return err
		}
	}
	held, err := r.hold(ctx, v, p)
	if err != nil {
		return err
	}
	err = plant.Partition(ctx, &p.Manifest, plant.Options{
		Parent: r.staging, UID: int(r.owner.Uid), GID: int(r.owner.Gid), Beside: p.Beside, Apart: r.As != "", Planted: planted,
	})
	if err != nil {
		return errors.Join(err, held.Abort())
	}
	return held.Named()
}
