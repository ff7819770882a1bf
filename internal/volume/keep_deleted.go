package volume

import (
	"log/slog"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/internal/volume/history"
	"github.com/tierfs/tierfs/internal/volume/manifest"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/metrics/alert"
)

// This file connects the volume to package history, which keeps deleted topics in the
// store for Options.KeepDeleted.

// deletedTopics hands the partitions that the broker removes over to the [history.Keeper].
type deletedTopics struct {
	table     *Table
	damage    *Damage
	manifests *manifest.Builder
	disk      *disk.Disk
	owner     *ownership.Manager
	deleted   *history.Keeper
	store     *bucket.Bucket
	log       *slog.Logger

	removed chan struct{} // capacity 1; see [Volume.ReplicaRemoved]

	manual sync.Mutex // held by keepManual; taken before the locks of files
	// compared has the logs that a failed [Volume.Resume] need not compare again. Only Resume uses it.
	compared map[string]bool
}

// renameKeeping calls rename, which gives a directory the path to. If the broker or an operator
// thereby removes a partition, the partition's uploads are kept.
func (dt *deletedTopics) renameKeeping(dir linux.Handle, to string, rename func() error) error {
	p := dt.table.loadedPartition(dir)
	if p == nil || !dt.keeps(p) {
		return rename()
	}
	name, reason := dt.table.Broker().Classify(to)
	byBroker := reason == layout.Deleted
	staysPartition := name == p.Name() || reason == layout.Stray
	if !byBroker && staysPartition {
		return rename()
	}

	cause := history.ByOperator
	if byBroker {
		cause = history.BrokerRemovedReplica
		defer dt.noteRemoved()
	}

	defer dt.deleted.RetainAll()()
	loss, ok := dt.describe(p, cause)
	if !ok {
		return rename()
	}
	return dt.deleted.Keep(loss, rename)
}

func (dt *deletedTopics) noteRemoved() {
	select {
	case dt.removed <- struct{}{}:
	default:
	}
}

// ReplicaRemoved receives when [Volume.RemovedReplicas] is about to get a partition.
func (v *Volume) ReplicaRemoved() <-chan struct{} { return v.deletedTopics.removed }

// RemovedReplicas returns the directories that Kafka has renamed in order to delete them, and that have
// a final manifest. The values are their former paths, because Kafka truncates a long name in the new one.
func (v *Volume) RemovedReplicas() map[*Partition]string {
	broker := v.Table.Broker()
	if broker == nil || v.Scanner.Remaining() > 0 {
		return nil
	}

	removed := map[*Partition]string{}
	former := sync.OnceValue(v.Deleted.RemovedByBroker) // parses all final manifests
	for _, p := range v.Table.Partitions() {
		name, reason := broker.Classify(p.Path())
		if reason != layout.Deleted {
			continue
		}
		if path := former()[history.Replica{TopicID: p.TopicID(), Number: name.Number}]; path != "" {
			removed[p] = path
		}
	}
	return removed
}

// keeps reports whether a partition needs a final manifest if it is removed now.
func (dt *deletedTopics) keeps(p *Partition) bool {
	if !dt.deleted.Enabled() || dt.store == nil || dt.owner.IsClone() {
		return false
	}
	state, path, broker := p.savedState()
	if broker == nil || broker.Kind() != layout.Kafka || broker.Moving(path) || state.RemovedManually {
		return false
	}
	stray := p.Reason() == layout.Stray && !state.ID().IsZero() && !p.isTieringOff()
	return p.Reason() == "" || stray
}

// describe returns the loss of a partition as it is now. ok is false if there is nothing to keep.
func (dt *deletedTopics) describe(p *Partition, cause history.Cause) (l history.Loss, ok bool) {
	l = history.Loss{Cause: cause, Name: p.Name(), Cluster: dt.manifests.Identity().Cluster, Start: p.FirstOffset()}
	if err := dt.addDirectory(&l, p); err != nil {
		dt.log.Error("cannot describe a partition that the broker removes; its objects are not kept", "partition", p.Path(), "err", err, alert.Event())
		return l, false
	}

	if cause == history.BrokerRemovedReplica { // an operator may also have changed the leader epochs
		l.Start = max(l.Start, dt.startSinceCheckpoint(p))
	}

	if p.Reason() == layout.Stray { // the broker has given it up, and its checkpoints are of another directory
		l.Cause = history.BrokerRemovedReplica
	} else {
		l.Created = p.Created()
		l.LogStarts, _ = dt.disk.Checkpoint(bucket.LogStartFile) // as for the broker, it then has no offsets
		l.Watermarks, _ = dt.disk.Checkpoint(bucket.WatermarkFile)
	}
	return l, p.TopicID() != ""
}

// startSinceCheckpoint returns a log start offset that the broker's checkpoint may still lack, or 0.
//
// After a DeleteRecords call, Kafka takes up to a minute to write the new offset to its checkpoint, but at
// once moves the first leader epoch there. The first epoch also begins too late if an operator once deleted
// the epoch file, so it counts only if it has moved since the checkpoint.
func (dt *deletedTopics) startSinceCheckpoint(p *Partition) uint64 {
	offset, moved := p.files.FirstEpochOffset()
	if moved.IsZero() || moved.Before(linux.ModTime(dt.disk.Root, bucket.LogStartFile)) {
		return 0
	}
	return offset
}

// addDirectory adds what the partition's directory shows to a loss.
func (dt *deletedTopics) addDirectory(l *history.Loss, p *Partition) error {
	m, err := p.lastManifest()
	if err != nil && !manifest.Identified(m) {
		return err
	}
	if m == nil { // no segment is uploaded, but the partition may have a tail
		m = &bucket.Manifest{Layout: layout.Kafka, Next: l.Start, Compacted: p.Compacted()}
	}
	m.Path = p.currentReplicaPath()

	dir, err := dt.disk.OpenDir(p.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	// The manifest of a compacted partition may be an earlier one, with outdated leader epochs.
	err = p.files.AddTo(m, dir, dt.table.Broker())
	if err != nil && !manifest.Identified(m) {
		return err
	}
	l.Manifest = *m
	return nil
}
