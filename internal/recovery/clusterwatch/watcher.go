// Package clusterwatch periodically reads a cluster's state through Kafka's Admin API, and saves it
// in the store.
//
// The package guarantees:
//   - No method but Run waits for Kafka or the store.
//   - What cannot be read keeps its previous value, and the state records the failure.
//   - The saved state is replaced only after it has been read, and at most once per interval.
package clusterwatch

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/internal/broker/kafkaconn"
	"github.com/tierfs/tierfs/internal/format/clusterstate"
)

// Options configure a [Watcher].
type Options struct {
	Bootstrap     string // kafka.bootstrap_servers
	CommandConfig string // the path of a client.properties file, or ""
	Interval      time.Duration
	// Identity returns the id of the cluster that the volume belongs to, or "" if it has none yet,
	// and the value of [clusterstate.State.Directory].
	Identity func() (cluster, directory string)
	// LocalTopics returns the names of the topics in the volume. The watcher reports those that it
	// has no permission to describe.
	LocalTopics func() []string
	// Backup is nil if backups are off. The watcher then reads only topics and their settings.
	Backup *Backup
	Log    *slog.Logger
}

// Watcher keeps the latest state of a cluster. A nil Watcher stands for a mount without a
// connection to Kafka, and supports Latest and Subscribe.
type Watcher struct {
	opt    Options
	client []kgo.Opt
	latest atomic.Pointer[clusterstate.State]

	// Only Run uses these fields.
	state *clusterstate.State // the latest state, or the saved one before the first capture
	saver saver

	connection, parts, saving *condition

	mu          sync.Mutex // guards subscribers
	subscribers []func(*clusterstate.State)
}

// New returns a watcher, without reading a file or sending a request.
func New(o Options) *Watcher {
	return &Watcher{
		opt: o, saver: saver{Backup: o.Backup, interval: o.Interval},
		client:     []kgo.Opt{kgo.RequestRetries(4), kgo.RetryTimeout(partTimeout / 2)},
		connection: newCondition(o.Log, "cannot read the cluster state from Kafka; retrying", "the connection to Kafka works"),
		parts:      newCondition(o.Log, "cannot read a part of the cluster state from Kafka; keeping its previous values", "the cluster state is complete again"),
		saving:     newCondition(o.Log, "cannot save the cluster state; retrying", "the cluster state is saved again"),
	}
}

// Latest returns the last state that this process has read from Kafka, or nil if there is none. It
// never waits. Without backups, the state has only topics and their settings.
func (w *Watcher) Latest() *clusterstate.State {
	if w == nil {
		return nil
	}
	return w.latest.Load()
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
	backoff := minBackoff
	for {
		delay := w.opt.Interval
		if w.round(ctx) {
			backoff = minBackoff
		} else {
			delay = min(delay, backoff)
			backoff = min(2*backoff, maxBackoff)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(delay):
		}
	}
}

// round captures and saves the state, and reports whether the capture succeeded.
func (w *Watcher) round(ctx context.Context) bool {
	var saveErr error
	if w.opt.Backup != nil {
		w.state, saveErr = w.saver.restore(ctx, w.state)
	}
	err := w.capture(ctx)
	if ctx.Err() != nil {
		return false
	}
	w.connection.set(err)
	if w.opt.Backup != nil && saveErr == nil && w.Latest() != nil {
		saveErr = w.saver.save(ctx, w.state)
	}
	if ctx.Err() == nil {
		w.saving.set(saveErr)
	}
	return err == nil
}

var errNoCluster = errors.New("the directory has no meta.properties with a cluster id")

// capture reads the state and publishes it. Each capture has its own client, so that it uses
// renewed certificates and passwords.
func (w *Watcher) capture(ctx context.Context) (err error) {
	c := capture{all: w.opt.Backup != nil}
	c.cluster, c.directory = w.opt.Identity()
	if c.cluster == "" {
		return errNoCluster
	}
	c.client, err = kafkaconn.New(w.opt.Bootstrap, w.opt.CommandConfig, w.client...)
	if err != nil {
		return settingsError{err}
	}
	defer c.client.Close()
	if w.state != nil && w.state.Cluster == c.cluster {
		c.topics, c.groups = knownNames(w.state)
	}
	c.topics = append(c.topics, w.opt.LocalTopics()...)
	r, err := c.read(ctx)
	if errors.Is(err, errOtherCluster) {
		return settingsError{err}
	} else if err != nil {
		return err
	}
	var keepDeleted time.Duration
	if w.opt.Backup != nil {
		keepDeleted = w.opt.Backup.KeepDeleted
	}
	w.state = advance(w.state, r, keepDeleted)
	w.latest.Store(w.state)
	w.parts.set(incomplete(w.state))
	w.mu.Lock()
	subscribers := slices.Clone(w.subscribers)
	w.mu.Unlock()
	for _, f := range subscribers {
		f(w.state)
	}
	return nil
}
