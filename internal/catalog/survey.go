package catalog

import (
	"context"
	"sync"

	"github.com/tierfs/tierfs/internal/bucket"
)

// This file has the questions about all volumes that a daemon asks. They keep no partitions in memory.

// streamedVolumes is the number of volumes whose partitions are in memory at the same time.
const streamedVolumes = 3

// Survey returns the volumes under the prefix without their partitions and findings. A running volume
// costs four requests for its owner object and heartbeat, and has only the fields that these tell. Its
// Cluster and Node are empty if its directory was formatted after it was mounted.
func Survey(ctx context.Context, o Options) ([]*Volume, error) {
	o.Scope = OfPartitions()
	o.SharePrefix = o.Prefix // leaves out the members under other prefixes
	c, err := findVolumes(ctx, o)
	if err != nil {
		return nil, err
	}
	reading := make(chan struct{}, streamedVolumes)
	err = c.readVolumes(ctx, parallel, func(ctx context.Context, v *Volume) error {
		_, _, err := c.readIdentity(ctx, v, bucket.PagerOf(o.Store, bucket.HeartbeatPrefix("", v.dir)))
		if err != nil || v.Running {
			return err
		}
		reading <- struct{}{} // each reader ends with ctx
		defer func() { <-reading }()
		_, _, err = c.readIdentity(ctx, v, c.listState(v)) // its last write may be later than its heartbeat
		v.dropPartitions()
		return err
	})
	return c.Volumes(), err
}

// ReadTopics is like [Open] and [Catalog.Topics], but forgets each volume's partitions once it has
// counted them. The volumes of the result are therefore of no use in a query. The result may also have
// the topics of other clusters that use the same share prefix.
func ReadTopics(ctx context.Context, o Options) ([]Topic, []Finding, error) {
	c, err := findVolumes(ctx, o)
	if err != nil {
		return nil, nil, err
	}
	s := newTopicSet()
	var mu sync.Mutex // guards s
	err = c.readVolumes(ctx, streamedVolumes, func(ctx context.Context, v *Volume) error {
		if err := c.readVolume(ctx, v); err != nil || v.Cluster == "" {
			return err
		}
		if err := c.readTopicIDs(ctx, v); err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		defer v.dropPartitions()
		return c.addTopics(ctx, s, v)
	})
	for _, v := range c.volumes {
		if err == nil && v.Cluster == "" { // the other volumes have told the clusters of its topics
			err = c.addTopics(ctx, s, v)
		}
	}
	if err != nil {
		return nil, nil, err
	}
	gathered, findings, err := c.decideTopics(ctx, s)
	return storedTopics(gathered), findings, err
}

// readTopicIDs reads the topic ids that only partition manifests have, so that addTopics sends no request.
func (c *Catalog) readTopicIDs(ctx context.Context, v *Volume) (err error) {
	for _, dirs := range v.dirs {
		for _, d := range dirs {
			if err == nil && d.current {
				d.topicID, err = c.topicIDOf(ctx, v, d)
			}
		}
	}
	v.manifests = nil
	return err
}

// dropPartitions frees everything that grows with the number of the volume's partitions.
func (v *Volume) dropPartitions() {
	v.Files = nil
	v.Unknown = nil
	v.backups = nil
	v.manifests = nil
	v.dirs = nil
	v.logs = nil
	v.removals = nil
	v.history = nil
	v.checkpointOnly = nil
	v.omitted = nil
}
