package attachdir

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/dustin/go-humanize"
	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/seed"
)

const (
	// builders is the number of directories that are built in parallel. They share their syncs.
	builders = 16
	// rounds is how often a directory is tried, each time with a new view of the source. A running
	// source replaces tails by segments, and deletes objects.
	rounds = 2

	progressInterval = 200 * time.Millisecond
)

// request is one call of [Mount.Prepare].
type request struct {
	Options
	plan      *attachplan.Plan
	digest    string // of plan
	node      int32
	source    Source
	progress  *counter
	copySlots chan struct{} // has an element for each segment that is being copied
}

// run builds the missing directories. Unless the caller has chosen the entries, it leaves out those
// that another log directory of the broker has.
func (r *request) run(ctx context.Context, entries []attachplan.Entry, chosen bool) ([]Outcome, error) {
	attached := r.Volume.Seeder.Attached()
	dirs := attached.Dirs()
	var elsewhere map[string]string
	if slices.ContainsFunc(entries, func(e attachplan.Entry) bool { return !attached.Exists(e.Dir()) }) {
		var err error
		if elsewhere, err = r.inOtherLogDirs(ctx); err != nil {
			return nil, fmt.Errorf("read the confirmations of the broker's other log directories: %w", err)
		}
	}
	outcomes := make([]Outcome, 0, len(entries)) // never reallocated, because missing points into it
	var missing []job
	for _, e := range entries {
		name := e.Dir()
		o := Outcome{Name: name}
		switch dir, ok := dirs[name]; {
		case ok && dir.Plan == r.plan.ID && dir.Digest == r.digest:
			o.Existed, o.Opened = true, dir.Opened
		case attached.Exists(name):
			o.Err = existsError(dir, r.plan.ID)
		case elsewhere[name] != "" && !chosen:
			continue
		case elsewhere[name] != "":
			o.Err = fmt.Errorf("the broker already has it in its log directory %s", elsewhere[name])
		}
		outcomes = append(outcomes, o)
		if !o.Existed && o.Err == nil {
			missing = append(missing, job{newDirectory(r, e), &outcomes[len(outcomes)-1]})
		}
	}
	return outcomes, r.buildAll(ctx, missing)
}

// existsError explains why a name is taken. dir is zero unless an attach has built the directory.
func existsError(dir seed.AttachedDir, planID string) error {
	const restart = "a restart of the broker also removes the directory"
	switch {
	case dir.Plan == "" || dir.Opened:
		return fmt.Errorf("%w; delete that topic, or attach under another name", seed.ErrExists)
	case dir.Plan == planID:
		return fmt.Errorf("%w: it was built before the plan was edited; run this command with --discard first; %s", seed.ErrExists, restart)
	}
	return fmt.Errorf("%w: it was built for plan %s; execute that plan, or give it up with --discard or with "+
		"`tierfs attach --from STORE --bootstrap-server HOST:PORT --discard-plan %[2]s`; %s", seed.ErrExists, dir.Plan, restart)
}

// inOtherLogDirs returns the plan's directories that the broker's other mounts have confirmed, with
// their mount points. A broker does not start with two directories for one partition.
func (r *request) inOtherLogDirs(ctx context.Context) (map[string]string, error) {
	volumes, err := catalog.Survey(ctx, catalog.Options{Store: r.Store, Prefix: r.Prefix, SharePrefix: r.SharePrefix})
	if err != nil {
		return nil, err
	}
	found := map[string]string{}
	node := strconv.Itoa(int(r.node))
	for _, v := range volumes {
		otherNode := v.Node != "" && v.Node != node
		if !v.Running || v.Name == r.Volume.Owner.Identity().Name || otherNode {
			continue
		}
		confirmed, err := attachplan.Read(ctx, r.Store, r.Prefix, v.Name, r.plan.ID)
		if errors.Is(err, objstore.ErrNotFound) || (err == nil && confirmed.Node != r.node) {
			continue
		} else if err != nil {
			return nil, err
		}
		for _, p := range confirmed.Partitions {
			found[p.Name] = confirmed.LogDir
		}
	}
	return found, nil
}

// A job is a directory that has yet to be built.
type job struct {
	dir     *directory
	outcome *Outcome
}

// buildAll builds the directories, and records each one's failure in its outcome.
func (r *request) buildAll(ctx context.Context, jobs []job) (err error) {
	if len(jobs) == 0 {
		return nil
	}
	r.source, err = r.OpenSource(ctx, r.plan.Source.Store)
	if err != nil {
		return fmt.Errorf("open %s: %w", r.plan.Source.Store, err)
	}
	if r.source.Close != nil {
		defer func() { err = errors.Join(err, r.source.Close()) }()
	}
	copies := seed.MaxCopies
	if r.Concurrency != nil {
		copies = min(copies, r.Concurrency())
	}
	r.copySlots = make(chan struct{}, copies)
	for round := 0; round < rounds && len(jobs) > 0; round++ {
		if err := r.buildRound(ctx, jobs); err != nil {
			return err
		}
		jobs = slices.DeleteFunc(jobs, func(j job) bool {
			return j.outcome.Err == nil || errors.Is(j.outcome.Err, seed.ErrExists)
		})
	}
	r.progress.finish()
	return nil
}

func (r *request) buildRound(ctx context.Context, jobs []job) error {
	// The catalog gets this machine's time, because reading the store's clock writes an object.
	source := catalog.Options{Store: r.source.Store, Prefix: r.plan.Source.Prefix, SharePrefix: r.plan.Source.SharePrefix}
	c, err := openFor(ctx, source, jobs)
	if err != nil {
		return fmt.Errorf("read %s with the credentials of this mount: %w", r.plan.Source.Store, err)
	}
	clones, err := clonesOf(ctx, c, source, r.plan.Source.Cluster)
	if err != nil {
		return fmt.Errorf("read %s: %w", r.plan.Source.Store, err)
	}
	load := func(j job) { j.outcome.Err = j.dir.load(ctx, c, clones[j.dir.Topic.SourceID]) }
	if err := each(ctx, jobs, load); err != nil {
		return err
	}
	jobs = slices.DeleteFunc(slices.Clone(jobs), func(j job) bool { return j.outcome.Err != nil })
	var space, steps int64
	for _, j := range jobs {
		space, steps = space+j.dir.space(), steps+j.dir.steps()
	}
	if err := checkSpace(r.Volume, space); err != nil {
		return err
	}
	r.progress.expect(steps)
	return each(ctx, jobs, func(j job) {
		j.outcome.Err = j.dir.build(ctx)
		r.progress.step()
	})
}

// openFor opens a catalog that has only the source partitions of the jobs.
func openFor(ctx context.Context, source catalog.Options, jobs []job) (*catalog.Catalog, error) {
	var names []string
	for _, j := range jobs {
		names = append(names, j.dir.SourceDir())
	}
	source.Scope = catalog.OfPartitions(names...)
	return catalog.Open(ctx, source)
}

// clonesOf returns, by topic id, the clone that has a topic which the cluster itself does not have.
func clonesOf(ctx context.Context, c *catalog.Catalog, source catalog.Options, cluster string) (map[string]*catalog.Volume, error) {
	if !slices.ContainsFunc(c.Volumes(), (*catalog.Volume).Clone) {
		return nil, nil
	}
	source.StateOf = c.Volumes()[0].Name              // the cluster state does not say which volume has a topic
	topics, _, err := catalog.ReadTopics(ctx, source) // c lacks the partitions of the other brokers
	clones := map[string]*catalog.Volume{}
	for _, t := range slices.Backward(topics) { // the cluster's own topic comes first, and so wins
		switch {
		case t.Cluster != cluster:
		case t.Clone == nil:
			delete(clones, t.ID)
		default:
			clones[t.ID] = c.Volume(t.Clone.Name)
		}
	}
	return clones, err
}

// each calls do for all jobs in parallel. It fails only if ctx ends.
func each(ctx context.Context, jobs []job, do func(job)) error {
	var g errgroup.Group
	g.SetLimit(builders)
	for _, j := range jobs {
		if ctx.Err() != nil {
			break
		}
		g.Go(func() error {
			do(j)
			return nil
		})
	}
	return errors.Join(g.Wait(), context.Cause(ctx))
}

// checkSpace fails if writing that many bytes would make the broker's writes fail.
func checkSpace(v *volume.Volume, need int64) error {
	if free := v.Seeder.Attached().FreeSpace(); need > 0 && need > free {
		return fmt.Errorf("the indexes and local segments need up to %s, and the disk has %s to spare; free some space, or attach fewer topics at a time",
			humanize.IBytes(uint64(need)), humanize.IBytes(uint64(max(free, 0))))
	}
	return nil
}

// counter reports the progress of parallel builders, at a limited rate.
type counter struct {
	report func(done, total int64)

	mu          sync.Mutex // guards the fields below; held during report
	done, total int64
	reported    time.Time
}

// expect sets the number of remaining steps.
func (c *counter) expect(steps int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.total = c.done + steps
}

// extend adds steps that were not expected.
func (c *counter) extend(steps int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.total += steps
}

func (c *counter) step() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.done = min(c.done+1, c.total) // a retry repeats steps
	if now := time.Now(); now.Sub(c.reported) >= progressInterval {
		c.reported = now
		c.report(c.done, c.total)
	}
}

func (c *counter) finish() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.report(c.total, c.total)
}
