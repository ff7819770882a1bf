// Package topicreport reports which topics a store has, and how much of each, for `tierfs
// topics`, and the saved offsets of consumer groups, for `tierfs offsets`. It only reads.
package topicreport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/objstore"
)

// ErrGeneric means that no volume belongs to Kafka or Iggy.
var ErrGeneric = errors.New("its volumes have the generic layout, which has no topics")

// readers is the number of partitions that are read concurrently.
const readers = 16

// Options select the topics.
type Options struct {
	catalog.Options
	// Cluster is the id of the only cluster to list; empty for all.
	Cluster string
	// Topics is empty for all topics.
	Topics config.TopicFilter
	// History begins each log at the oldest record that backup.history keeps, and sets [Topic.History].
	// Advice has the arguments for the commands in it. Its brokers default to those of the newest point.
	History bool
	Advice  human.Advice
	// KeepsDeleted returns what the bucket keeps of deleted objects, for [History.Erasure]. It may be nil.
	KeepsDeleted func(context.Context) ([]objstore.Kept, error)
	// Price replaces the prices that the mounts have published, unless it is unknown.
	Price Price
	// Progress is called, one call at a time, with the number of partitions read. It may be nil.
	Progress func(done, total int64)
}

// Report is the result of [List]. Its JSON encoding is the output of `tierfs topics --json`.
type Report struct {
	Topics []Topic `json:"topics"`
	// Findings concern no single partition of the listed topics.
	Findings []catalog.Finding `json:"findings"`
	// NotChecked names the setting of the bucket that could not be read, so that [History.Erasure] is unknown.
	NotChecked string `json:"not_checked,omitempty"`

	// Clusters has the sorted ids of all clusters in the store, and Names has the sorted names of all
	// topics in the selected clusters. They explain why nothing matches.
	Clusters []string `json:"-"`
	Names    []string `json:"-"`
}

// Topic summarizes a topic.
type Topic struct {
	Cluster string `json:"cluster"`
	Name    string `json:"name"`
	ID      string `json:"id"`
	// Volume names the volume that has an Iggy topic. Such a topic has no cluster and no id.
	Volume string `json:"volume,omitempty"`
	// Clone names the clone whose topic this is.
	Clone string `json:"clone,omitempty"`
	// Deleted and KeptUntil are as in [catalog.Topic].
	Deleted   time.Time `json:"deleted,omitzero"`
	KeptUntil time.Time `json:"kept_until,omitzero"`
	// PartitionCount is the topic's number of partitions. Unless CountKnown is set, it is only what
	// the highest partition number in the store implies.
	PartitionCount int32 `json:"partition_count"`
	CountKnown     bool  `json:"partition_count_known"`
	// Missing has the numbers of the partitions of which the store has nothing.
	Missing []int32 `json:"missing_partitions"`
	// BackedUp is set if a backup stores the newest records of all partitions. Untiered is set if the store gets
	// no records at all, because tiering is off or the topic is new. Neither is set for Iggy or a clone.
	BackedUp bool `json:"backed_up"`
	Untiered bool `json:"-"`
	// Gone is set if the store can have only remnants of the topic. The topic then has no cluster and no id.
	Gone bool `json:"gone,omitempty"`
	Extent
	// StoredBytes is the size of the segments' objects in all copies, with the history and the topic's part of the
	// backup's packs. Like the status, it omits index files and manifests. MonthlyCost is nil without a price.
	StoredBytes int64    `json:"stored_bytes"`
	MonthlyCost *float64 `json:"monthly_cost,omitempty"`
	Currency    string   `json:"currency,omitempty"`

	Partitions []Partition `json:"partitions"`
	History    *History    `json:"history,omitempty"` // nil without [Options.History]
	// Findings concern the whole topic.
	Findings []catalog.Finding `json:"findings"`
}

// Extent says how much the store has of a topic or a partition.
type Extent struct {
	// Offsets is the number of offsets from the log start to the end. Compaction, transaction markers
	// and gaps make the number of records lower.
	Offsets uint64 `json:"offsets"`
	Bytes   int64  `json:"bytes"` // of one copy of the segments and the tail
	// Oldest and Newest are record timestamps; see [catalog.Reader.Times].
	Oldest time.Time `json:"oldest,omitzero"`
	Newest time.Time `json:"newest,omitzero"`
}

// Partition describes the log of one partition.
type Partition struct {
	Number int32  `json:"partition"`
	Start  uint64 `json:"start_offset"`
	End    uint64 `json:"end_offset"` // the offset after the last record in the store
	// Watermark is the highest high watermark that a replica recorded. The store lacks the offsets
	// from End up to it.
	Watermark uint64 `json:"high_watermark"`
	Segments  int    `json:"segments"`
	TailBytes int64  `json:"tail_bytes"`
	Extent
	Findings []catalog.Finding `json:"findings"`

	uploads      []catalog.StoredUpload
	removed      []span
	removedBelow uint64 // Kafka's log start offset
	cleanedTo    uint64 // the lowest end at which a compacted log has the last record of each key
}

// List reads the logs of the selected topics.
func List(ctx context.Context, o Options) (*Report, error) {
	o.Scope = catalog.OfTopics(o.Topics)
	c, err := catalog.Open(ctx, o.Options)
	if err != nil {
		return nil, err
	}
	switch volumes := c.Volumes(); {
	case len(volumes) == 0:
		return nil, catalog.ErrNoVolumes
	case !slices.ContainsFunc(volumes, func(v *catalog.Volume) bool { return v.Layout != layout.Generic }):
		return nil, ErrGeneric
	}
	r := &Report{Topics: []Topic{}}
	stored, states, err := r.find(ctx, c, o)
	if err != nil {
		return nil, err
	}
	for _, t := range stored {
		r.Topics = append(r.Topics, describe(t, states[t.Cluster]))
	}
	uploads := claims{}
	if err := r.readLogs(ctx, c, stored, uploads, o); err != nil {
		return nil, err
	}
	if len(o.Topics) == 0 && o.Cluster == "" { // the rows add up to the store
		if err := r.addGone(ctx, c, uploads); err != nil {
			return nil, err
		}
	}
	if err := r.addCosts(ctx, c, stored, uploads, o); err != nil {
		return nil, err
	}
	if o.History {
		if err := r.addHistory(ctx, c, o); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// find returns the selected topics, and the saved states of their clusters. The topics include
// those that only a saved state has.
func (r *Report) find(ctx context.Context, c *catalog.Catalog, o Options) ([]catalog.Topic, map[string]*clusterstate.State, error) {
	all, findings, err := c.Topics(ctx)
	if err != nil {
		return nil, nil, err
	}
	iggy, err := c.IggyTopics(ctx, true)
	if err != nil {
		return nil, nil, err
	}
	all = append(all, iggy...)
	r.Clusters = c.EarlierClusters()
	known := map[[2]string]bool{}
	for _, t := range all {
		r.Clusters = append(r.Clusters, t.Cluster)
		known[[2]string{t.Cluster, t.ID}] = true
	}
	for _, v := range c.Volumes() {
		r.Clusters = append(r.Clusters, v.Cluster)
	}
	distinct := slices.Compact(slices.Sorted(slices.Values(r.Clusters)))
	r.Clusters = slices.DeleteFunc(distinct, func(id string) bool { return id == "" })
	states := map[string]*clusterstate.State{}
	for _, cluster := range r.Clusters {
		state, problems, err := c.ClusterState(ctx, cluster)
		if err != nil {
			return nil, nil, err
		}
		states[cluster] = state
		findings = append(findings, problems...)
		for _, t := range cmp.Or(state, &clusterstate.State{}).Topics {
			if t.Deleted.IsZero() && !known[[2]string{cluster, t.ID}] {
				all = slices.Insert(all, 0, catalog.Topic{Cluster: cluster, ID: t.ID, Name: t.Name})
			}
		}
	}
	slices.SortFunc(findings, func(a, b catalog.Finding) int { return cmp.Compare(a.String(), b.String()) })
	r.Findings = append([]catalog.Finding{}, slices.Compact(findings)...)
	slices.SortStableFunc(all, func(a, b catalog.Topic) int {
		return cmp.Or(cmp.Compare(a.Cluster, b.Cluster), cmp.Compare(a.Name, b.Name))
	})
	all = slices.DeleteFunc(all, func(t catalog.Topic) bool { return o.Cluster != "" && t.Cluster != o.Cluster })
	r.Names = c.OmittedTopics(o.Cluster)
	for _, t := range all {
		r.Names = append(r.Names, t.Name)
	}
	r.Names = slices.Compact(slices.Sorted(slices.Values(r.Names)))
	return slices.DeleteFunc(all, func(t catalog.Topic) bool { return !o.Topics.Match(t.Name) }), states, nil
}

// describe returns what is known of a topic without its logs. state may be nil.
func describe(t catalog.Topic, state *clusterstate.State) Topic {
	out := Topic{
		Cluster: t.Cluster, Name: t.Name, ID: t.ID, Deleted: t.Deleted.UTC(), KeptUntil: t.KeptUntil.UTC(),
		Missing: []int32{}, Partitions: make([]Partition, len(t.Partitions)), Findings: []catalog.Finding{},
	}
	if t.Clone != nil || t.Iggy != nil { // these have only the partitions of one volume
		out.Clone = cmp.Or(t.Clone, &catalog.Volume{}).Name
		out.Volume = cmp.Or(t.Iggy, &catalog.Volume{}).Name
		out.PartitionCount = int32(len(t.Partitions))
		return out
	}
	if n := len(t.Partitions); n > 0 {
		out.PartitionCount = t.Partitions[n-1] + 1
	}
	if saved := state.Topic(t.ID); saved != nil && saved.Partitions >= out.PartitionCount {
		out.PartitionCount = min(saved.Partitions, catalog.MaxPartitions)
		out.CountKnown = true
	}
	for number := range out.PartitionCount {
		if _, stored := slices.BinarySearch(t.Partitions, number); !stored {
			out.Missing = append(out.Missing, number)
		}
	}

	out.BackedUp = len(out.Missing) == 0 && t.AllHave(catalog.Covered)
	out.Untiered = t.AllHave(catalog.Omitted)

	if len(t.Partitions) == 0 {
		out.Findings = append(out.Findings, catalog.PartitionFinding(catalog.NotUploaded, "", "the store has nothing of the topic %s: it is new, or it is not tiered", t.Name))
		return out
	}
	for _, number := range out.Missing {
		out.Findings = append(out.Findings, catalog.PartitionFinding(catalog.Gap, t.PartitionName(number), "the store has nothing of this partition"))
	}
	return out
}

// readLogs fills in the partitions and the extents of the report's topics, which correspond to
// stored. It adds their claims to uploads.
func (r *Report) readLogs(ctx context.Context, c *catalog.Catalog, stored []catalog.Topic, uploads claims, o Options) (err error) {
	var newest clusterstate.Point
	if o.History {
		newest.Logs, err = newestLogs(ctx, c, stored)
		if err != nil {
			return err
		}
	}
	var mu sync.Mutex // guards done, uploads and the topics' extents
	var done, total int64
	for _, t := range stored {
		total += int64(len(t.Partitions))
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(readers)
	for i, t := range stored {
		for j, number := range t.Partitions {
			g.Go(func() error {
				p, err := readPartition(ctx, c, t, number, o.History, &newest)
				mu.Lock()
				defer mu.Unlock()
				uploads.add(int32(i), p.uploads)
				p.uploads = nil
				r.Topics[i].Partitions[j] = p
				r.Topics[i].add(p.Extent)
				done++
				if o.Progress != nil {
					o.Progress(done, total)
				}
				return err
			})
		}
	}
	return g.Wait()
}

func readPartition(ctx context.Context, c *catalog.Catalog, t catalog.Topic, number int32, history bool, newest *clusterstate.Point) (Partition, error) {
	q := catalog.ReadQuery{Partition: t.Partition(number), IncludeRemoved: history && t.Iggy == nil, Uploads: true}
	l, err := c.OpenLog(ctx, q)
	if err != nil {
		return Partition{}, err
	}
	p := Partition{Number: number, Start: l.Start, End: l.End(), Watermark: l.Watermark, Segments: len(l.Segments), Findings: []catalog.Finding{}}
	p.uploads = l.Uploads
	p.removedBelow = l.Kafka().RemovedBelow
	if then, ok := newest.Log(t.ID, number); ok && t.Clone == nil {
		p.removedBelow = max(p.removedBelow, uint64(then.Start))
	}
	if l.Compacted {
		p.cleanedTo = min(l.Kafka().CleanedTo, l.Next)
	}
	if l.Tail != nil {
		p.TailBytes = l.Tail.Size
	}
	p.Offsets, p.Bytes = max(p.End, p.Start)-p.Start, l.Bytes()+p.TailBytes
	p.Oldest, p.Newest, err = l.Times(ctx)
	if errors.Is(err, catalog.ErrUnusable) {
		p.Findings = append(p.Findings, catalog.PartitionFinding(catalog.Gap, l.Name, "the first records cannot be read: %v", err))
	} else if err != nil {
		return p, fmt.Errorf("%s: %w", l.Name, err)
	}
	if q.IncludeRemoved {
		p.removed = p.removedSpans(l.Log)
	}
	p.Findings = append(p.Findings, l.Findings()...)
	return p, nil
}

func (e *Extent) add(other Extent) {
	e.Offsets += other.Offsets
	e.Bytes += other.Bytes
	otherIsOlder := !other.Oldest.IsZero() && other.Oldest.Before(e.Oldest)
	if e.Oldest.IsZero() || otherIsOlder {
		e.Oldest = other.Oldest
	}
	if other.Newest.After(e.Newest) {
		e.Newest = other.Newest
	}
}

// AllFindings returns the findings of the topic and of its partitions.
func (t Topic) AllFindings() []catalog.Finding {
	all := slices.Clone(t.Findings)
	for _, p := range t.Partitions {
		all = append(all, p.Findings...)
	}
	return all
}

// Problems counts the findings that report something unreadable or lost.
func (r *Report) Problems() (n int64) {
	all := slices.Clone(r.Findings)
	for _, t := range r.Topics {
		all = append(all, t.AllFindings()...)
	}
	for _, f := range all {
		if f.Kind.Severity() != catalog.Notice {
			n++
		}
	}
	return n
}
