package mountstatus

import (
	"context"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/overview"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/human"
)

const (
	// The time between two reads grows with the number of volumes, so that the request rate does not.
	minReadInterval   = 30 * time.Second
	intervalPerVolume = time.Second
	// deletedIntervals is the number of intervals between two searches for deleted topics, which read
	// the manifests of all volumes.
	deletedIntervals = 5
	readTimeout      = 5 * time.Minute
)

// View is what the status page shows of the cluster. After a failed read it has the previous result
// together with the error.
type View struct {
	// Now is [overview.Report.Now], or zero before the first read.
	Now     time.Time         `json:"now,omitzero"`
	Cluster *overview.Cluster `json:"cluster,omitempty"` // nil if the store has no volume of it
	Error   string            `json:"error,omitempty"`

	// Deleted has the deleted topics that can be attached, as of DeletedRead.
	Deleted      []DeletedTopic `json:"deleted_topics,omitempty"`
	DeletedRead  time.Time      `json:"deleted_topics_read,omitzero"`
	DeletedError string         `json:"deleted_topics_error,omitempty"`
}

// DeletedTopic has the fields of a [catalog.Topic] that the page shows.
type DeletedTopic struct {
	Name       string    `json:"name"`
	ID         string    `json:"id"`
	Partitions int       `json:"partitions"` // that the store has
	Deleted    time.Time `json:"deleted"`
	KeptUntil  time.Time `json:"kept_until,omitzero"`
}

// viewCache keeps the view of a mount's cluster. It sends requests only while the view is in demand, and
// no more of them for many viewers than for one.
type viewCache struct {
	store   catalog.Options
	cluster func() string
	wanted  chan struct{}

	mu   sync.Mutex // guards view
	view View
}

// newViewCache returns an empty cache. volume is the mount's own volume, and cluster returns its cluster
// id, or "".
func newViewCache(store catalog.Options, volume string, cluster func() string) *viewCache {
	store.StateOf = volume // the states of all volumes could exceed the daemon's memory
	return &viewCache{store: store, cluster: cluster, wanted: make(chan struct{}, 1)}
}

// View returns the last view without waiting, and requests a new one. The result must not be modified.
func (c *viewCache) View() View {
	select {
	case c.wanted <- struct{}{}:
	default:
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.view
}

func (c *viewCache) publish(v View) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.view = v
}

// Run reads the store on demand until ctx ends.
func (c *viewCache) Run(ctx context.Context) {
	var view View
	var nextSearch time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.wanted:
		}
		cluster := c.cluster()
		interval := c.readVolumes(ctx, &view, cluster)
		c.publish(view)
		if view.Error == "" && cluster != "" && !time.Now().Before(nextSearch) {
			c.readDeleted(ctx, &view, cluster)
			c.publish(view)
			nextSearch = time.Now().Add(deletedIntervals * interval)
		}
		if !clock.Sleep(ctx, interval) {
			return
		}
	}
}

// readVolumes updates the cluster in a view, and returns the time until it may be read again.
func (c *viewCache) readVolumes(ctx context.Context, view *View, cluster string) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	report, err := overview.Read(ctx, c.store.Store, c.store.Prefix)
	if err != nil {
		view.Error = human.OneLine(err)
		return minReadInterval
	}
	view.Now = report.Now
	view.Cluster = report.Cluster(cluster)
	view.Error = ""
	var interval time.Duration
	for _, one := range report.Clusters {
		interval += time.Duration(len(one.Volumes)) * intervalPerVolume
	}
	return max(interval, minReadInterval)
}

// readDeleted updates the deleted topics in a view.
func (c *viewCache) readDeleted(ctx context.Context, view *View, cluster string) {
	topics, findings, err := c.topics(ctx)
	if err != nil {
		view.DeletedError = human.OneLine(err)
		return
	}
	view.Deleted = nil
	view.DeletedRead = time.Now()
	view.DeletedError = ""
	for _, t := range topics {
		if t.Cluster == cluster && t.Clone == nil && !t.Deleted.IsZero() {
			view.Deleted = append(view.Deleted, DeletedTopic{Name: t.Name, ID: t.ID, Partitions: len(t.Partitions), Deleted: t.Deleted, KeptUntil: t.KeptUntil})
		}
	}
	if len(findings) > 0 {
		view.DeletedError = findings[0].String()
	}
}

func (c *viewCache) topics(ctx context.Context) ([]catalog.Topic, []catalog.Finding, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	return catalog.ReadTopics(ctx, c.store)
}
