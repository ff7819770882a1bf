package catalog

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/iggy"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/marker"
)

// Iggy has neither topic ids nor leader epochs on its disk. A fence and a new topic with a
// reused number both restart the offsets in the same directory, while the earlier uploads are still in
// the store. The server's timestamps tell these lineages apart: offsets and timestamps rise together
// within one lineage.

// Listed is what a volume's manifest says about an Iggy partition. It matches the server's metadata
// in the same manifest.
type Listed struct {
	bucket.LogState
	Written time.Time `json:"written"`
}

// iggyPath reports whether a path is that of an Iggy partition, or of its fenced segments.
func iggyPath(path string) (partition, fenced bool) {
	iggy, err := layout.Find(layout.Iggy, 0)
	if err != nil {
		return false, false
	}
	_, reason := iggy.Classify(path)
	return reason == "", reason == layout.Fenced
}

// LayoutOf returns the broker that a partition's name belongs to.
func LayoutOf(name string) layout.Kind {
	if iggy, _ := iggyPath(name); iggy {
		return layout.Iggy
	}
	return layout.Kafka
}

// ListsIggy reports whether the volume's manifest lists all Iggy partitions that the server had.
// Manifests of the old format list only partitions with uploads.
func (v *Volume) ListsIggy() bool {
	return v.Layout == layout.Iggy && len(v.logs)+len(v.Files) > 0
}

// Lists reports whether the volume's manifest lists an Iggy partition.
func (v *Volume) Lists(name string) bool {
	_, ok := v.logs[name]
	return ok
}

// TieredByIggy returns the partitions whose segments the server uploads and evicts itself.
func (v *Volume) TieredByIggy() (names []string) {
	for name, state := range v.logs {
		if state.TieredByBroker {
			names = append(names, name)
		}
	}
	return names
}

// IggyLog has what only a log of Iggy has. It is zero for other layouts.
type IggyLog struct {
	// Listed is nil if the manifest of the query's volume does not describe the partition.
	Listed *Listed
	// Since is the time, in microseconds, before which all messages are deleted or of another lineage.
	Since int64
	// CreatedAfter is the time, in microseconds, of a copy of the server's metadata that does not have
	// the partition yet. It is 0 if the last copy has the partition, or if that is unknown.
	CreatedAfter int64
}

// iggyLineage identifies the current log of an Iggy partition, and says where it starts.
type iggyLineage struct {
	IggyLog
	start logStart
}

// buildIggyLog answers a query for an Iggy partition.
func buildIggyLog(ctx context.Context, req request) (*Reader, error) {
	set, listed, err := selectIggyReplicas(ctx, req)
	if err != nil {
		return nil, err
	}
	if set.own == nil {
		return set.c.newReader(set.q, set.newLog(logStart{}, builtChain{})), nil
	}

	src := &sources{replicaSet: set}
	inv, lin, err := takeIggyInventory(ctx, src, listed)
	if err != nil {
		return nil, err
	}
	chain, err := buildIggyChain(ctx, src, inv, lin)
	if err != nil {
		return nil, err
	}

	l := set.newLog(lin.start, chain)
	l.Iggy = lin.IggyLog
	l.Uploads = inv.uploads
	l.own, err = findOwnObjects(ctx, set, inv, l)
	return set.c.newReader(set.q, l), err
}

// buildIggyChain is [buildChain] for Iggy, which has neither a tail nor a history.
func buildIggyChain(ctx context.Context, src *sources, inv *inventory, lin iggyLineage) (builtChain, error) {
	cb := newChainBuilder(src, inv, lineage{}, lin.start)
	cb.Compacted = false // Iggy has no log cleaner, whatever an object says
	cb.readManifestsOnLineage()

	// The server accepts missing offsets only before an anchor.
	cb.skips = slices.DeleteFunc(cb.skips, func(s skip) bool {
		return lin.Listed == nil || lin.Listed.Files[iggy.AnchorName(s.next)] == nil
	})
	cb.pickSegments()
	cb.Empty = nil // the server fences a log with an empty sealed segment

	err := cb.endAtUnfinishedUpload(ctx)
	return cb.builtChain, err
}

// selectIggyReplicas reads the own manifest, and those of the other volumes. Nothing names an Iggy
// cluster, so another volume is a replica only if both manifests have a segment with the same bytes.
func selectIggyReplicas(ctx context.Context, req request) (*replicaSet, iggyLineage, error) {
	set := &replicaSet{request: req}
	var all []*replica
	for _, v := range set.c.volumes {
		dirs := v.dirs[set.q.name]
		isOwn := len(dirs) > 0 && v == set.q.volume
		isReplica := len(dirs) > 0 && dirs[0].current && set.mayUse(v)
		if isOwn || isReplica {
			all = append(all, &replica{volume: v, directory: dirs[0]})
		} else if v == set.q.volume { // a mount has replaced the manifests since a restore left the partition out
			all = append(all, &replica{volume: v, directory: &directory{}})
		}
	}
	if err := each(ctx, all, set.c.readReplica); err != nil {
		return nil, iggyLineage{}, err
	}
	set.own = set.ownReplica(all)
	if set.own == nil {
		return set, iggyLineage{}, nil
	}
	listed := set.listedIggyLineage()

	digests := map[marker.Digest]bool{}
	for _, rec := range set.own.markers() {
		for _, d := range set.c.digestVariants(rec.LogHash) {
			digests[d] = true
		}
	}
	common := func(rec marker.Marker) bool {
		return slices.ContainsFunc(set.c.digestVariants(rec.LogHash), func(d marker.Digest) bool { return digests[d] })
	}
	for _, r := range all {
		if r != set.own && !slices.ContainsFunc(r.markers(), common) {
			continue
		}
		set.replicas = append(set.replicas, r)
		if r.problem != nil {
			set.add(r.problem.Kind, 0, Unbounded, "%s", r.problem.Text)
		}
		if r.volume.Running && r != set.own {
			set.running = append(set.running, r.volume)
		}
	}
	return set, listed, nil
}

// listedIggyLineage returns the offset and the time at which the own volume last saw the log begin. It drops
// a partition manifest that is of an earlier lineage.
func (set *replicaSet) listedIggyLineage() (lin iggyLineage) {
	v := set.own.volume
	markers := set.own.markers()
	lin.Listed = set.q.listed
	if lin.Listed == nil && v.Lists(set.q.name) {
		lin.Listed = &Listed{v.logs[set.q.name], v.manifestStamp.written}
	}
	switch {
	case lin.Listed != nil:
		lin.start.offset = lin.Listed.Start
		lin.start.known = true
		lin.start.watermark = lin.Listed.Active
		lin.start.date = cmp.Or(lin.Listed.StartSeen, lin.Listed.Written)
		lin.Since = cmp.Or(lin.Listed.FirstTimestamp, lin.Listed.Written.UnixMicro())
	case v.ListsIggy():
		lin.Since = cmp.Or(set.q.createdAfter, v.manifestStamp.written.UnixMicro())
	case len(markers) > 0:
		lin.start.offset = firstBaseOffset(set.own.manifest)
		lin.start.known = true
		lin.Since = markers[0].FirstTimestamp
	}
	mayBeCurrent := func(rec marker.Marker) bool { return rec.MaxTimestamp == 0 || rec.MaxTimestamp >= lin.Since }
	if !slices.ContainsFunc(markers, mayBeCurrent) {
		set.own.manifest = nil
	}
	return lin
}
