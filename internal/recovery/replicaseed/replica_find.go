package replicaseed

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume"
)

// FindOptions identify the store to search, and the volume to seed.
type FindOptions struct {
	Volume *volume.Volume
	Store  *bucket.Bucket
	Prefix string // prefix of all keys
	// SharePrefix is the key prefix of shared objects.
	SharePrefix string
	// TopicIDs maps topic names to Kafka's topic ids, for topics on whose id the volumes disagree.
	// It may be nil.
	TopicIDs map[string]string

	leader string // see [catalog.SeedQuery.Leader]
}

// Found describes the part of a partition that can be seeded from the store.
type Found struct {
	Name string // name of the partition directory
	// Volume is a comma-separated list of the running volumes that have this log.
	Volume string
	// Refused explains why the partition cannot be seeded, and what to do. It is empty if the
	// partition can be seeded.
	Refused  string
	Segments int
	Bytes    int64  // total size of the segments
	Next     uint64 // the offset from which the broker will replicate
	// Findings are the catalog's findings. A gap loses no records here, because the seeded log ends
	// before it.
	Findings []catalog.Finding

	log *catalog.Reader
}

// readers is the number of partitions that are read concurrently.
const readers = 16

// Find looks up partitions by their directory names. It changes nothing.
func Find(ctx context.Context, o FindOptions, names []string) ([]Found, error) {
	c, err := o.open(ctx, catalog.OfPartitions(names...))
	if err != nil {
		return nil, err
	}
	return o.find(ctx, c, names)
}

// A Finder looks up partitions in one view of the store's volumes. It may be used in parallel.
type Finder struct {
	opt     FindOptions
	catalog *catalog.Catalog
}

// NewFinder reads the volumes that have the named partitions, each of which must have a leader; see
// [catalog.OpenReplicas].
func NewFinder(ctx context.Context, o FindOptions, names []string) (*Finder, error) {
	scope := catalog.OfPartitions(names...)
	c, err := catalog.OpenReplicas(ctx, catalog.Options{Store: o.Store, Prefix: o.Prefix, SharePrefix: o.SharePrefix, Scope: scope})
	return &Finder{o, c}, err
}

// Find is like [Find] for one partition of the topic with this id. It prefers the segments of the
// leader, which is a node id.
func (f *Finder) Find(ctx context.Context, name, topicID string, leader int32) (Found, error) {
	o := f.opt
	o.leader = fmt.Sprint(leader)
	o.TopicIDs = map[string]string{catalog.TopicOf(name): topicID}
	found, err := o.find(ctx, f.catalog, []string{name})
	return found[0], err
}

// FindMatching is like [Find] for those partitions of running volumes that both topics and wanted
// select. present lists the selected partitions that the volume already has. The volume must support
// seeding; see [seed.Seeder.Check].
func FindMatching(ctx context.Context, o FindOptions, topics config.TopicFilter, wanted func(layout.Partition) bool) (found []Found, present []string, err error) {
	selected := func(name string) bool {
		p, why := o.Volume.Table.Broker().Classify(name)
		return why == "" && topics.Match(p.Topic) && wanted(p)
	}
	c, err := o.open(ctx, catalog.OfTopics(topics))
	if err != nil {
		return nil, nil, err
	}
	var missing []string
	for _, name := range c.Names() {
		if !selected(name) {
			continue
		}
		if _, ok := o.Volume.Table.PartitionOf(name); ok {
			present = append(present, name)
		} else {
			missing = append(missing, name)
		}
	}
	found, err = o.find(ctx, c, missing)
	// A partition that has nothing in the store yet does not match.
	isAbsent := func(f Found) bool { return f.Refused == nothingStored || f.Refused == noReplica() }
	return slices.DeleteFunc(found, isAbsent), present, err
}

func (o FindOptions) open(ctx context.Context, scope catalog.Scope) (*catalog.Catalog, error) {
	now, err := objstore.Clock(ctx, o.Store, o.Prefix)
	if err != nil {
		return nil, err
	}
	return catalog.Open(ctx, catalog.Options{Store: o.Store, Prefix: o.Prefix, SharePrefix: o.SharePrefix, Now: now, Scope: scope})
}

func (o FindOptions) find(ctx context.Context, c *catalog.Catalog, names []string) ([]Found, error) {
	query := catalog.SeedQuery{Except: c.Volume(o.Volume.Owner.Identity().Name), Group: o.Volume.Member.GroupName()}
	if query.Except != nil {
		query.Cluster = query.Except.Cluster
	}
	inGroup := func(v *catalog.Volume) bool { return v.Cluster == query.Group }
	if query.Cluster == "" && slices.ContainsFunc(c.Volumes(), inGroup) {
		query.Cluster = query.Group // the volume was formatted after its claim
	}
	out := make([]Found, len(names))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(readers)
	for i, name := range names {
		g.Go(func() error {
			q := query
			q.Name = name
			q.Leader = o.leader
			q.TopicID = o.TopicIDs[catalog.TopicOf(name)]
			l, err := c.OpenLog(ctx, q)
			if err != nil {
				return err
			}

			out[i], err = Evaluate(ctx, l, q.TopicID)
			asksKafka := o.leader != "" // the caller of a Finder has the current delete.retention.ms
			if err != nil || out[i].Refused != "" || asksKafka {
				return err
			}
			outdated, err := l.RejectOutdated(ctx)
			if outdated != nil {
				out[i] = Found{Name: name, Refused: outdated.Text, Findings: out[i].Findings}
			}
			return err
		})
	}
	return out, g.Wait()
}

const nothingStored = "none of its segments is in the store yet; let Kafka replicate it"

func noReplica() string {
	return fmt.Sprintf("no broker with a tierfs heartbeat in the last %v shares it in this store. Check the name. "+
		"A new partition appears after its broker's housekeeping.manifest_upload_interval. "+
		"If sharing is off on that broker (store.share), let Kafka replicate the partition", bucket.HeartbeatTimeout)
}

// Evaluate shortens a log to the part that can be seeded, or explains why no part can be. id is the
// topic id that the operator gave, if any.
func Evaluate(ctx context.Context, l *catalog.Reader, id string) (Found, error) {
	f := Found{Name: l.Name, Findings: l.Findings(), log: l}
	fatal := slices.IndexFunc(f.Findings, func(f catalog.Finding) bool {
		return f.Kind.Severity() == catalog.Loss && f.Kind != catalog.Gap
	})
	l.TruncateAtGap()
	switch {
	case fatal >= 0:
		f.Refused = f.Findings[fatal].Text
	case len(l.Running) == 0 && id != "":
		f.Refused = fmt.Sprintf("with the topic id %s, %s", id, noReplica())
	case len(l.Running) == 0:
		f.Refused = noReplica()
	case !l.StartKnown:
		f.Refused = "no volume has recorded its log start offset; try again after housekeeping.manifest_upload_interval"
	case len(l.Segments) == 0 &&
		slices.ContainsFunc(f.Findings, func(f catalog.Finding) bool {
			return f.Kind == catalog.Gap || f.Kind == catalog.Pending
		}):
		f.Refused = fmt.Sprintf("the log starts at offset %d, but the shared objects do not: "+
			"a replica with a later start offset could make the other replicas delete their older records; let Kafka replicate it", l.Start)
	case len(l.Segments) == 0 && l.Seeding.Private:
		f.Refused = "its segments are in the store for one broker only, " +
			"because they were uploaded without sharing or failed verification; let Kafka replicate it"
	case len(l.Segments) == 0:
		f.Refused = nothingStored
	}
	if f.Refused != "" {
		return f, nil
	}
	if err := l.EndAtSnapshot(ctx); err != nil {
		return f, fmt.Errorf("%s: %w", l.Name, err)
	}
	if len(l.Segments) == 0 {
		f.Refused = "only its last segment is in the store; let Kafka replicate it"
		return f, nil
	}
	var sources []string
	for _, v := range l.Running {
		sources = append(sources, v.Name)
	}
	f.Volume, f.Segments, f.Bytes, f.Next = strings.Join(sources, ","), len(l.Segments), l.Bytes(), l.Next
	return f, nil
}
