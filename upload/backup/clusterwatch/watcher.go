// Package clusterwatch periodically reads a cluster's state through Kafka's Admin API, and saves it
// in the store together with a recovery point.
//
// One mount of the cluster, the writer, does that in each interval, and renews a lease in the store.
// The other mounts follow it: they read only the settings of their own topics, and copy the
// writer's state now and then. A follower steps in when the lease has expired.
//
// The package guarantees:
//   - No method but Run, NewestPoint and ConfirmDeleted waits for Kafka or the store.
//   - What cannot be read keeps its previous value, and the state records the failure.
//   - The saved state is replaced only after it has been read, and at most once per interval.
//   - A point has the end of a partition only if the transactions there that were open at the point's commits
//     have ended.
package clusterwatch

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/internal/broker/kafkaclient"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/internal/clock"
)

// Options configure a [Watcher].
type Options struct {
	Bootstrap     string    // kafka.bootstrap_servers
	CommandConfig string    // the path of a client.properties file, or ""
	Client        []kgo.Opt // further options of the Kafka client
	Interval      time.Duration
	// Identity returns the id of the cluster that the volume belongs to, or "" if it has none yet,
	// and the value of [clusterstate.State.Directory].
	Identity func() (cluster, directory string)
	// LocalTopics returns the names of the topics in the volume. The watcher reports those that it
	// has no permission to describe.
	LocalTopics func() []string
	// Backup is nil if backups are off. The watcher then reads only topics and their settings.
	Backup *Backup
	Clock  *clock.Clock // dates the states and the points, and decides when they expire; may be nil
	Log    *slog.Logger
}

// Watcher keeps the latest state of a cluster. A nil Watcher stands for a mount without a
// connection to Kafka, and supports Latest, Deleted and Subscribe.
type Watcher struct {
	opt    Options
	client []kgo.Opt
	latest atomic.Pointer[clusterstate.State]
	whole  atomic.Pointer[clusterstate.State] // the field state, as of latest

	connector kafkaclient.Connector

	// Only Run uses these fields.
	state        *clusterstate.State // the whole state, as last read, restored or copied
	saver        saver
	waiting      *draft    // the draft that waits for a transaction, if any
	settled      *draft    // the last draft whose transactions have ended, if any
	leaseWritten time.Time // of the lease that the last round has read
	copied       time.Time // [clusterstate.Lease.Saved] at the last copy
	nextCopy     time.Time // before which a follower makes no other; see [CopyRate]

	previous  *clusterstate.Point // the last point that this mount has written as the writer, or nil
	expiryDue time.Time           // when the writer next lists the points

	compared map[string]*clusterstate.Point // by key; see [Watcher.ownPoints]
	peer     string                         // the last writer whose state had a topic of this cluster

	followed atomic.Pointer[clusterstate.Lease]    // nil unless another mount is the writer
	progress atomic.Pointer[clusterstate.Progress] // never nil
	brokers  atomic.Pointer[[]summary.Broker]      // nil after a failed capture

	connection, parts, saving *condition

	mu          sync.Mutex // guards subscribers
	subscribers []func(*clusterstate.State)
}

// New returns a watcher, without reading a file or sending a request.
func New(o Options) *Watcher {
	w := &Watcher{
		opt: o, saver: saver{Backup: o.Backup, interval: o.Interval},
		client:     append([]kgo.Opt{kgo.RequestRetries(4), kgo.RetryTimeout(partTimeout / 2)}, o.Client...),
		connection: newCondition(o.Log, "cannot read the cluster state from Kafka; retrying", "the connection to Kafka works"),
		parts:      newCondition(o.Log, "cannot read a part of the cluster state from Kafka; keeping its previous values", "the cluster state is complete again"),
		saving:     newCondition(o.Log, "cannot save the cluster state; retrying", "the cluster state is saved again"),
	}
	w.progress.Store(&clusterstate.Progress{})
	return w
}

// Latest returns the last state that this process has read from Kafka, or nil if there is none. It
// never waits. Without backups, the state has only topics and their settings. While another mount
// is the writer, it has only those of the volume's own topics.
func (w *Watcher) Latest() *clusterstate.State {
	if w == nil {
		return nil
	}
	return w.latest.Load()
}

// Deleted returns for each known topic id whether Kafka has deleted the topic. A deleted topic is known
// for [Backup.KeepDeleted]. The topics of a cluster that was lost and formatted again are unknown.
func (w *Watcher) Deleted() map[string]bool {
	if w == nil {
		return nil
	}
	deleted := map[string]bool{}
	if whole := w.whole.Load(); whole != nil {
		for _, t := range whole.Topics {
			deleted[t.ID] = !t.Deleted.IsZero()
		}
	}
	return deleted
}

// ConfirmDeleted asks Kafka which of some topics are deleted. The argument has their names by their ids.
func (w *Watcher) ConfirmDeleted(ctx context.Context, topics map[string]string) (ids []string, err error) {
	c := &capture{}
	if err := w.connect(c); err != nil {
		return nil, err
	}
	defer c.client.Close()

	l, err := c.listTopics(ctx, distinct(slices.Collect(maps.Values(topics))))
	if err != nil {
		return nil, err
	}

	for id, name := range topics {
		if l.errors[name] == nil && l.topics[name].ID != id {
			ids = append(ids, id)
		}
	}
	return ids, nil
}

// Subscribe registers a function that the watcher calls with each new result of [Watcher.Latest],
// whether or not the cluster has changed. The function delays the next capture while it runs.
func (w *Watcher) Subscribe(f func(*clusterstate.State)) {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.subscribers = append(w.subscribers, f)
}

// A failed capture is retried sooner than the interval, because a broker starts after its mount.
const (
	minBackoff = time.Second
	maxBackoff = 30 * time.Second
)

// Run captures and saves the state in every interval, until ctx ends.
func (w *Watcher) Run(ctx context.Context) {
	failures := 0
	for {
		delay := w.opt.Interval
		if w.round(ctx) {
			failures = 0
			delay = w.untilNextRound()
		} else {
			delay = min(delay, clock.Backoff(minBackoff, maxBackoff, failures))
			failures++
		}
		if !clock.Sleep(ctx, delay) {
			return
		}
	}
}

// untilNextRound makes the points begin at the multiples of the interval, where the backups of all
// volumes expect them. The followers keep their own times, so that they do not all step in at once.
func (w *Watcher) untilNextRound() time.Duration {
	if w.opt.Backup == nil || w.followed.Load() != nil {
		return w.opt.Interval
	}
	now := time.Now()
	return intervalOf(now, w.opt.Interval).Add(w.opt.Interval).Sub(now)
}

// intervalOf returns the multiple of the interval that a time belongs to. A timer can fire slightly
// early by the wall clock.
func intervalOf(t time.Time, interval time.Duration) time.Time {
	return t.Add(interval / 100).Truncate(interval)
}

// round captures and saves the state, and reports whether the capture succeeded.
func (w *Watcher) round(ctx context.Context) bool {
	b := w.opt.Backup
	c := &capture{began: time.Now(), all: b != nil}
	var saveErr error
	if b != nil {
		w.state, saveErr = w.saver.restore(ctx, w.state)
		c.cooperates = saveErr == nil && !b.Clone()
		c.excluded = b.Excluded
	}
	if !c.cooperates { // this mount can no longer tell whether a point is delayed
		w.progress.Store(new(w.undelayed()))
	}
	err := w.connect(c)
	if err == nil {
		defer c.client.Close()
		err = w.capture(ctx, c)
	}
	if ctx.Err() != nil {
		return false
	}
	w.connection.set(err)
	if err != nil {
		w.brokers.Store(nil)
	}
	if b != nil && saveErr == nil && w.Latest() != nil && w.state != nil {
		saveErr = w.saver.save(ctx, w.state)
	}
	if err == nil && saveErr == nil && c.cooperates && w.followed.Load() == nil {
		saveErr = w.writePoint(ctx, c)
	}
	if ctx.Err() == nil {
		w.saving.set(saveErr)
	}
	return err == nil
}

var errNoCluster = errors.New("the directory has no meta.properties with a cluster id")

// connect gives a capture its own client, so that it uses renewed certificates and passwords.
func (w *Watcher) connect(c *capture) (err error) {
	c.cluster, c.directory = w.opt.Identity()
	if c.cluster == "" {
		return errNoCluster
	}
	c.client, err = w.connector.New(w.opt.Bootstrap, w.opt.CommandConfig, w.client...)
	if err != nil {
		return settingsError{err}
	}
	return nil
}

// capture reads as much of the state as the mount's role needs, and publishes it.
func (w *Watcher) capture(ctx context.Context, c *capture) (err error) {
	r := &reading{cluster: c.cluster, directory: c.directory, at: w.opt.Clock.Now().UTC(), earliest: w.opt.Clock.Earliest()}
	r.before, err = c.listTopics(ctx, nil)
	if err != nil {
		return err
	}
	w.brokers.Store(new(r.before.brokers))
	var lease *clusterstate.Lease
	if c.cooperates {
		lease = w.chooseRole(ctx, r.outline())
	}
	w.followed.Store(lease)
	c.topics = w.opt.LocalTopics()
	if lease != nil {
		return w.captureLocal(ctx, c, r)
	}
	return w.captureAll(ctx, c, r)
}

// captureLocal is the capture of a follower.
func (w *Watcher) captureLocal(ctx context.Context, c *capture, r *reading) error {
	w.waiting, w.settled = nil, nil
	w.previous = nil
	w.expiryDue = time.Time{}
	c.all = false
	r.before.narrow(c.topics)
	if err := c.read(ctx, r); err != nil {
		return err
	}
	w.publish(advance(w.Latest(), r, 0))
	return nil
}

// captureAll reads the whole cluster, and begins a recovery point.
func (w *Watcher) captureAll(ctx context.Context, c *capture, r *reading) error {
	if w.state != nil && w.state.Cluster == c.cluster {
		topics, groups := knownNames(w.state)
		c.topics = append(c.topics, topics...)
		c.groups = groups
		c.shareGroups = w.state.ShareGroups
	}
	if c.cooperates {
		c.draft = &draft{before: r.before, starts: c.listOffsets(ctx, logStart, r.before.partitions())}
	}
	if err := c.read(ctx, r); err != nil {
		return err
	}
	var keepDeleted time.Duration
	if w.opt.Backup != nil {
		keepDeleted = w.opt.Backup.KeepDeleted
		w.correctFactors(ctx, c, r.after)
	}
	w.state = advance(w.state, r, keepDeleted)
	w.state.Interval = w.opt.Interval
	if c.draft != nil {
		c.draft.state = w.state
	}
	w.publish(w.state)
	return nil
}

func (w *Watcher) publish(s *clusterstate.State) {
	w.latest.Store(s)
	w.whole.Store(w.state)
	w.parts.set(incomplete(s))
	w.mu.Lock()
	subscribers := slices.Clone(w.subscribers)
	w.mu.Unlock()
	for _, f := range subscribers {
		f(s)
	}
}
