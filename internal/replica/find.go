package replica

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/inventory"
	"github.com/tierfs/tierfs/internal/plant"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/tier"
)

// Options say where partitions come from, and into which volume.
type Options struct {
	Volume *tier.Volume
	Store  objstore.Store
	Prefix string // of all keys
	// SharePrefix begins the keys of what volumes share.
	SharePrefix string
	// TopicIDs are Kafka's ids of topics, by their names, where the volumes do not agree on one. It may be nil.
	TopicIDs map[string]string
}

// Found is what the store has of a partition.
type Found struct {
	Name   string // of its directory
	Volume string // the name of the one that describes it
	// Refused says why it cannot be planted, and what to do; "": it can.
	Refused  string
	Segments int
	Bytes    int64  // of the segments
	Next     uint64 // the offset from which the broker copies it

	partition *inventory.Partition
	shared    string
	lives     bool // a living volume has it
}

// readers is how many volumes are read at once.
const readers = 8

// Find looks for partitions, by the names of their directories, and changes nothing.
func Find(ctx context.Context, o Options, names []string) ([]Found, error) {
	shared, err := inventory.ListPartitions(ctx, o.Store, o.SharePrefix, o.Volume.ShareGroup(), names)
	if err != nil {
		return nil, err
	}
	replicas, err := o.living(ctx, names, shared)
	if err != nil {
		return nil, err
	}
	out := make([]Found, len(names))
	for i, name := range names {
		if out[i], err = o.choose(ctx, name, replicas[name]); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return out, nil
}

// FindMatching is Find for those of the group's shared partitions that are wanted. present names the ones that the volume has already. Partitions that no living volume has
// are left out: the objects of a deleted topic stay for a while. The volume must be one that [tier.Volume.CanPlant].
func FindMatching(ctx context.Context, o Options, wanted func(layout.Partition) bool) (found []Found, present []string, err error) {
	names, err := inventory.SharedNames(ctx, o.Store, o.SharePrefix, o.Volume.ShareGroup())
	if err != nil {
		return nil, nil, err
	}
	var missing []string
	for _, name := range names {
		if p, why := o.Volume.Broker().Classify(name); why != "" || !wanted(p) {
			continue
		}
		if _, ok := o.Volume.PartitionOf(name); ok {
			present = append(present, name)
		} else {
			missing = append(missing, name)
		}
	}
	if len(missing) == 0 {
		return nil, present, nil
	}
	found, err = Find(ctx, o, missing)
	return slices.DeleteFunc(found, func(f Found) bool { return !f.lives }), present, err
}

// copyOf is a partition as one living volume has it.
type copyOf struct {
	volume string
	*inventory.Partition
}

// living returns what living volumes have of the partitions, by their names.
func (o Options) living(ctx context.Context, names []string, shared *inventory.Shared) (map[string][]copyOf, error) {
	volumes, err := inventory.VolumeNames(ctx, o.Store, o.Prefix)
	if err != nil {
		return nil, err
	}
	now, err := objstore.Clock(ctx, o.Store, o.Prefix)
	if err != nil {
		return nil, err
	}
	all := make([]*inventory.Contents, len(volumes))
	g, reading := errgroup.WithContext(ctx)
	g.SetLimit(readers)
	for i, volume := range volumes {
		if volume == o.Volume.Identity().Name {
			continue
		}
		g.Go(func() (err error) {
			all[i], err = inventory.Read(reading, inventory.Options{Store: o.Store, Prefix: o.Prefix, Volume: volume, Shared: shared, Only: names})
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	out := map[string][]copyOf{}
	for i, c := range all {
		if c == nil || now.Sub(c.Sign) > source.LivesFor {
			continue
		}
		for _, p := range c.Partitions {
			out[p.Path] = append(out[p.Path], copyOf{volumes[i], p})
		}
	}
	return out, nil
}

// choose takes the copy from which most can be planted, or says why none can be.
func (o Options) choose(ctx context.Context, name string, all []copyOf) (Found, error) {
	f := Found{Name: name, lives: len(all) > 0}
	if id := o.TopicIDs[topicOf(name)]; id != "" { // others are of a topic that was deleted
		all = slices.DeleteFunc(all, func(c copyOf) bool { return c.topicID() != id })
	}
	if f.Refused = refused(name, all); f.Refused != "" {
		return f, nil
	}
	begin := all[0].Begin
	for _, c := range all {
		begin = min(begin, c.Begin)
	}
	var best *copyOf
	private := false
	for _, c := range all {
		c.Cut()
		shared := slices.IndexFunc(c.Records, func(rec marker.Record) bool { return !rec.Shared() })
		if shared >= 0 {
			private = true
			continue
		}
		if len(c.Records) > 0 && c.Records[0].Start <= begin && (best == nil || c.Next > best.Next) {
			best = &c
		}
	}
	switch {
	case best == nil && private:
		f.Refused = "some of its segments are in the store for one broker only, because they were uploaded before it shared objects, or do not verify; let Kafka copy it"
		return f, nil
	case best == nil:
		f.Refused = fmt.Sprintf("a replica has it from offset %d on, and the store does not: a new one that begins later could cost the others what they have before; let Kafka copy it", begin)
		return f, nil
	}
	if err := snapshot(ctx, best.Partition); err != nil {
		return f, err
	}
	if len(best.Records) == 0 {
		f.Refused = "only its last segment is in the store; let Kafka copy it"
		return f, nil
	}
	f.Volume, f.Segments, f.Next, f.partition = best.volume, len(best.Records), best.Next, best.Partition
	f.shared = best.Registry[best.Records[0].Incarnation.String()].Shared
	for _, rec := range best.Records {
		f.Bytes += rec.Size
	}
	return f, nil
}

// refused says what stands against a partition before its segments are looked at.
func refused(name string, all []copyOf) string {
	if len(all) == 0 {
		return fmt.Sprintf("no broker whose tierfs has given a sign of life within %v shares it in this store. Is the name right? A new partition is found when its broker's "+
			"housekeeping.manifest_upload_interval is over. A tierfs of the first release, and one without store.share, leave it to Kafka", source.LivesFor)
	}
	for _, c := range all {
		switch id := c.topicID(); {
		case !c.Described:
			return fmt.Sprintf("volume %s has not described it yet; try again when its housekeeping.manifest_upload_interval is over", c.volume)
		case id == "":
			return fmt.Sprintf("volume %s does not say the id of its topic; let Kafka copy it", c.volume)
		case id != all[0].topicID():
			return fmt.Sprintf("the topic was deleted and made again: volume %s has the id %s, and volume %s has %s. Say which one lives with --topic-id %s=ID; `kafka-topics.sh --describe` prints it",
				all[0].volume, all[0].topicID(), c.volume, id, topicOf(name))
		}
	}
	return ""
}

// topicID is that of the copy's topic; "": it is not known.
func (c copyOf) topicID() string {
	return cmp.Or(inventory.TopicIn(c.Files[plant.MetadataFile]), c.TopicID)
}

// topicOf is the topic of a partition's directory.
func topicOf(name string) string { return name[:max(0, strings.LastIndexByte(name, '-'))] }
