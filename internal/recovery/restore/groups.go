package restore

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/human"
)

// No restore brings back Kafka's internal topics, or a topic that was never uploaded. The recovery
// points show what the cluster had in them, also after an rm has taken the broker's checkpoints.

// offsetsTopic has the offsets of the consumer groups.
const offsetsTopic = "__consumer_offsets"

// reportUnrestored names what the cluster had besides the restored logs. If the store cannot tell,
// that is no reason to refuse the records.
func (k kafkaRules) reportUnrestored(ctx context.Context) {
	if k.As != "" || k.volume.Cluster == "" || k.result.NoMetadata {
		return
	}

	newest, err := k.newestPoint(ctx)
	if err == nil && newest.Point == nil {
		err = newest.Unusable
	}
	if err == nil && newest.Point != nil {
		err = k.compareWith(ctx, newest.Point)
	}

	const unknown = "tierfs cannot tell whether the cluster had consumer groups, whose offsets are lost unless another broker has them"
	switch {
	case err != nil:
		k.note("%s: %v", unknown, err)
	case newest.Point == nil && wasEmptied(k.volume):
		k.note("%s: the store has no recovery point", unknown)
	}
}

// newestPoint returns the last point of the cluster that has the restored topics.
func (k kafkaRules) newestPoint(ctx context.Context) (catalog.PointChoice, error) {
	var ids []string
	for _, l := range k.logs {
		ids = append(ids, l.TopicID)
	}
	if _, err := k.catalog.ChooseConcurrent(ctx, k.volume.Cluster, ids, func(string) bool { return true }); err != nil {
		return catalog.PointChoice{}, err
	}
	return k.catalog.CompletePointBefore(ctx, k.volume.Cluster, time.Time{}, nil)
}

// wasEmptied reports whether the volume has lost its checkpoint together with its replicas. Otherwise
// the checkpoint names all partitions, and [kafkaRules.reportNotUploaded] reports them.
func wasEmptied(v *catalog.Volume) bool {
	return v.Files[watermarkFile] == nil && !v.KeepsUntil(v.Cluster).IsZero()
}

func (k kafkaRules) compareWith(ctx context.Context, newest *clusterstate.Point) error {
	k.reportGroups(newest)
	if !wasEmptied(k.volume) {
		return nil
	}

	stored, _, err := k.catalog.Topics(ctx)
	if err != nil {
		return err
	}
	isStored := map[string]bool{}
	for _, t := range stored {
		isStored[t.ID] = true
	}

	var absent []string
	hasRecords := func(l clusterstate.Log) bool { return l.End > l.Start }
	for _, t := range newest.State.Topics {
		if !isStored[t.ID] && !k.hasLocal(t.Name) && slices.ContainsFunc(newest.Logs[t.ID], hasRecords) {
			absent = append(absent, t.Name)
		}
	}
	if len(absent) > 0 {
		k.note("the store has no records of these topics, so they are empty unless another broker has a replica: %s", strings.Join(absent, ", "))
	}
	return nil
}

// reportGroups says how the groups get their offsets back. That is a finding only if the store shows
// that no broker has them.
func (k kafkaRules) reportGroups(newest *clusterstate.Point) {
	groups := countGroups(newest)
	if groups == 0 {
		return
	}

	// The command looks for an earlier point itself if the restored logs do not reach this one.
	at := newest.Ended.UTC().Truncate(time.Millisecond).Add(time.Millisecond).Format(time.RFC3339Nano)
	remedy := fmt.Sprintf("keep the clients stopped, and when all brokers run, run `tierfs offsets --from STORE --at %s --apply "+
		"--bootstrap-server HOST:PORT` (docs/recover.md#all-replicas-are-gone)", at)
	what := "the offsets of " + human.Quantity(int64(groups), "group")
	switch {
	case k.hasLocal(offsetsTopic):
		k.note("the directory keeps its own %s. Only if that is incomplete, and no other broker has an in-sync replica, "+
			"get %s from the store: %s", offsetsTopic, what, remedy)
		return
	case k.offsetsMaySurvive(newest):
		k.note("%s are not restored. If no other broker has an in-sync replica of %s, %s", what, offsetsTopic, remedy)
		return
	}

	f := catalog.PartitionFinding(catalog.GroupOffsets, "", "the store shows no broker that still has %s, or the state of transactions. "+
		"To get the offsets back, %s", what, remedy)
	k.result.Findings = append(k.result.Findings, f)
	k.note("%s", f)
}

// countGroups returns the number of consumer groups and share groups that have an offset in a topic of the point.
func countGroups(p *clusterstate.Point) (n int) {
	exists := map[string]bool{}
	for _, t := range p.State.Topics {
		exists[t.ID] = true
	}
	for _, g := range p.State.AllGroups() {
		if slices.ContainsFunc(g.Offsets, func(o clusterstate.Offset) bool { return exists[o.TopicID] }) {
			n++
		}
	}
	return n
}

// offsetsMaySurvive reports whether this directory or another one may have a replica of the offsets.
func (k kafkaRules) offsetsMaySurvive(p *clusterstate.Point) bool {
	nodes := map[string]bool{k.volume.Node: true}
	for _, v := range k.catalog.Volumes() {
		if v == k.volume || v.Clone() || v.Cluster != k.volume.Cluster {
			continue
		}
		marks, _ := layout.ParseCheckpoint(v.Files[watermarkFile]) // an emptied directory has none
		isOffsets := func(p layout.Partition) bool { return p.Topic == offsetsTopic }
		if v.Files == nil || slices.ContainsFunc(slices.Collect(maps.Keys(marks)), isOffsets) {
			return true
		}
		nodes[v.Node] = true
	}

	brokerWithoutVolume := len(nodes) < len(strings.Split(p.Bootstrap, ","))
	return brokerWithoutVolume || k.hasLocal(offsetsTopic)
}

// hasLocal reports whether the directory already has a partition of a topic.
func (k kafkaRules) hasLocal(topic string) bool {
	for name := range k.local {
		if catalog.TopicOf(name) == topic {
			return true
		}
	}
	return false
}
