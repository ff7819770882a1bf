package follow

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/serve/logview"
)

const (
	// maxAge is how long a catalog is used although no listing shows a change. Time alone
	// ends a volume's heartbeat, and a listing misses a change within one second that keeps the size.
	maxAge = 5 * time.Minute
	// parallelBuilds is the number of logs that are built at a time.
	parallelBuilds = 32
	// A poll that began less than freshFor ago satisfies [Bucket.Refresh], which may otherwise cause
	// one poll in each interval, after a burst of refreshBurst.
	freshFor     = 500 * time.Millisecond
	refreshBurst = 4
)

// Options select the topics to follow.
type Options struct {
	Catalog catalog.Options
	// Cluster may be empty if only one cluster has selected topics.
	Cluster string
	// Topics is empty for all topics but the internal ones. An exact name also selects a deleted topic.
	Topics config.TopicFilter
	// TopicIDs chooses among the topics of one name.
	TopicIDs map[string]string
	// IncludeRemoved begins each log at the oldest record that backup.history keeps.
	IncludeRemoved bool
	// Past, unless it is nil, returns the topics of a recovery point, which never change. It is called
	// once.
	Past func(context.Context, *catalog.Catalog) (Past, error)
	// Interval is the time between two polls.
	Interval time.Duration
	Views    *logview.Shared
	Log      *slog.Logger
}

// Bucket follows a store. It is safe for concurrent use. The lock order is Partition.mu, then
// Bucket.mu, and neither is held during a request.
type Bucket struct {
	opt      Options
	past     *Past
	problems *problems

	ctx       context.Context // ends at Close
	stop      context.CancelFunc
	tasks     sync.WaitGroup
	builds    *semaphore.Weighted
	refreshes *rate.Limiter
	wake      chan struct{} // makes the next poll begin now

	mu       sync.Mutex // guards the fields below
	current  *snapshot
	asked    bool  // a client has been active since the last poll began
	outdated bool  // the store may have changed since current, and no client was active
	woken    bool  // next was requested
	running  *poll // may be nil
	next     *poll
	failing  bool      // the last poll has failed, or the last two probes
	polled   time.Time // when the last successful poll or probe began
	changed  chan struct{}
}

// poll is one check of the store.
type poll struct {
	began time.Time     // guarded by Bucket.mu
	done  chan struct{} // closed when err is set
	err   error
}

func newPoll() *poll { return &poll{done: make(chan struct{})} }

func (p *poll) wait(ctx context.Context) error {
	select {
	case <-p.done:
		return p.err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Open reads the store, checks that the options select topics of one cluster, and starts to poll. The
// caller must close the result.
func Open(ctx context.Context, o Options) (*Bucket, error) {
	o.Catalog.Scope = catalog.OfTopics(o.Topics)
	o.Catalog.Removals = &catalog.RemovalCache{}
	b := &Bucket{
		opt: o, problems: newProblems(o.Log), builds: semaphore.NewWeighted(parallelBuilds),
		refreshes: rate.NewLimiter(rate.Every(o.Interval), refreshBurst),
		wake:      make(chan struct{}, 1), next: newPoll(), polled: time.Now(), changed: make(chan struct{}),
	}

	listed, err := listVolumes(ctx, o.Catalog)
	if err != nil {
		return nil, err
	}
	b.current, err = b.load(ctx, o.Catalog, listed, nil)
	if err != nil {
		return nil, err
	}

	b.ctx, b.stop = context.WithCancel(context.WithoutCancel(ctx))
	b.tasks.Go(b.run)
	return b, nil
}

// Close ends the polls and the builds of logs, and waits for them. No other method may be running.
func (b *Bucket) Close() {
	b.stop()
	b.tasks.Wait()
}

// Cluster returns the id of the cluster, or "" if the store does not record it.
func (b *Bucket) Cluster() string { return b.opt.Cluster }

// Polled returns when the last successful poll began. Without clients, a probe counts as a poll.
func (b *Bucket) Polled() time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.polled
}

// Changed returns a channel that is closed when a poll has found a change, or a log was rebuilt.
func (b *Bucket) Changed() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.changed
}

// announceChange wakes the callers of [Bucket.Changed]. The caller holds b.mu.
func (b *Bucket) announceChange() {
	close(b.changed)
	b.changed = make(chan struct{})
}

// Refresh waits for a poll that shows what the store has now, for a client that acts on the end of
// a log. It returns false if the polls fail, if ctx ends, or if clients ask too often.
func (b *Bucket) Refresh(ctx context.Context) (fresh bool) {
	b.mu.Lock()
	var wanted *poll
	switch {
	case b.failing:
	case b.past != nil, time.Since(b.polled) < freshFor:
		fresh = true
	case b.running != nil && time.Since(b.running.began) < freshFor:
		wanted = b.running
	case b.woken || b.refreshes.Allow():
		wanted = b.wakePoller()
	}
	b.mu.Unlock()

	if wanted != nil {
		return wanted.wait(ctx) == nil // the poll has logged its error
	}
	return fresh
}

// Topics returns the selected topics. After an idle time it first reads the store again. If that fails
// or ctx ends, it returns the topics that it last knew. While the polls fail, it does not wait for one.
func (b *Bucket) Topics(ctx context.Context) *Topics {
	b.mu.Lock()
	b.asked = true
	s, failing := b.current, b.failing
	b.mu.Unlock()

	if !failing {
		s, _ = b.snapshot(ctx) // the poll has logged its error
	}
	return s.topics
}

// TopicNames returns the topics that were last known. It does not count as a client's activity.
func (b *Bucket) TopicNames() []string {
	return slices.Collect(maps.Keys(b.lastKnown().topics.byName))
}

func (b *Bucket) isFailing() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.failing
}

func (b *Bucket) lastKnown() *snapshot {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.current
}

// snapshot returns the newest snapshot. With an error, that one is outdated by more than a poll.
func (b *Bucket) snapshot(ctx context.Context) (*snapshot, error) {
	for {
		b.mu.Lock()
		b.asked = true
		s, outdated, running := b.current, b.outdated, b.running
		b.mu.Unlock()
		if !outdated {
			return s, nil
		}

		if running == nil {
			running = b.pollNow()
		}
		if err := running.wait(ctx); err != nil {
			return s, err
		}
	}
}

// pollNow returns a poll that has not begun yet, and makes it begin.
func (b *Bucket) pollNow() *poll {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.wakePoller()
}

// wakePoller is pollNow for a caller that holds b.mu.
func (b *Bucket) wakePoller() *poll {
	b.asked, b.woken = true, true
	select {
	case b.wake <- struct{}{}:
	default:
	}
	return b.next
}

// run polls on request, and in every interval while there are clients, until the bucket is closed.
func (b *Bucket) run() {
	ticker := time.NewTicker(b.opt.Interval)
	defer ticker.Stop()
	idle := idleState{probed: time.Now()}
	for {
		select {
		case <-b.ctx.Done():
			return
		case <-ticker.C:
		case <-b.wake:
		}

		if b.skipPoll(&idle) {
			b.lastKnown().updateLogs()
			b.probe(&idle)
			continue
		}

		b.mu.Lock()
		p, before, asked := b.next, b.current, b.asked
		b.running, b.next, b.asked = p, newPoll(), false
		p.began, b.woken = time.Now(), false
		select {
		case <-b.wake: // it was meant for this poll
		default:
		}
		b.mu.Unlock()

		p.err = b.poll(before, asked)
		if p.err != nil {
			b.reportFailedPoll(p.err)
		}

		b.mu.Lock()
		b.running, b.failing = nil, p.err != nil
		after := b.current
		b.mu.Unlock()
		close(p.done)
		after.updateLogs()
	}
}

func (b *Bucket) reportFailedPoll(err error) {
	if b.ctx.Err() == nil {
		b.problems.report(slog.LevelWarn, "cannot poll the store, so clients get no new records", "", err)
	}
}

// poll lists the volumes. If they have changed, it replaces the snapshot, or only marks it as outdated
// if no client has asked for it.
func (b *Bucket) poll(before *snapshot, asked bool) error {
	began := time.Now()
	o, pages := b.opt.Catalog, newRecorder(b.opt.Catalog.Store)
	if asked {
		o.Store = o.Store.WithStore(pages)
	}
	listed, err := listVolumes(b.ctx, o)
	pages.stop()
	if err != nil {
		return err
	}

	changed := !maps.Equal(listed, before.digests) || time.Since(before.loaded) >= maxAge
	after := before
	if changed && asked {
		o.Groups, o.Originals = b.knownGroups(listed, before), before.catalog.Originals()
		after, err = b.load(b.ctx, o, listed, before)
	}
	if err != nil {
		return err
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	b.current, b.outdated, b.polled = after, changed && !asked, began
	if changed {
		b.announceChange()
	}
	return nil
}

// snapshot is what one catalog says. It is immutable.
type snapshot struct {
	serial  uint64 // counts the catalogs, from 1 on
	catalog *catalog.Catalog
	digests digests
	loaded  time.Time
	topics  *Topics
}

// load opens a catalog. listed must be older than that, so that no change is missed. before is nil for
// the first catalog.
func (b *Bucket) load(ctx context.Context, o catalog.Options, listed digests, before *snapshot) (*snapshot, error) {
	c, err := catalog.Open(ctx, o)
	if err != nil {
		return nil, err
	}
	if len(c.Volumes()) == 0 {
		return nil, catalog.ErrNoVolumes
	}

	s := &snapshot{serial: 1, catalog: c, digests: listed, loaded: time.Now()}
	var earlier *Topics
	if before != nil {
		earlier, s.serial = before.topics, before.serial+1
	}
	s.topics, err = b.selectTopics(ctx, c, earlier)
	return s, err
}
