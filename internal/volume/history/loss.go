package history

import (
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
)

// A Cause says why a replica loses files.
type Cause int

// These are the causes of a [Loss].
const (
	ByOperator Cause = iota
	BrokerRemovedReplica
	BrokerRemovedSegments // only if the broker has run without tierfs
)

// A Loss describes a Kafka replica as it was before it lost its directory or some of its files. The
// volume builds it from the disk if it sees the removal, and otherwise from the stored manifests.
type Loss struct {
	Cause   Cause
	Name    layout.Partition
	Cluster string
	// Manifest has the directory's path and small files, and its uploads if there are any.
	Manifest bucket.Manifest
	// Start is the log start offset as far as the directory itself shows it.
	Start uint64
	// These are the broker's checkpoints, and the argument of their [layout.Checkpoint.Offset].
	LogStarts, Watermarks layout.Checkpoint
	Created               time.Time

	// These are set only for a loss that has already happened.
	Segments  bucket.Markers // the uploads whose segments are gone
	Described time.Time      // when the stored manifests were written
}

// Keep durably keeps what a replica loses, and then calls remove, whose result it returns. remove may be
// nil. Keep never waits for the store. It keeps nothing of a directory without a topic id, because the
// catalog cannot tell such a topic from its successor.
func (k *Keeper) Keep(l Loss, remove func() error) error {
	if remove == nil {
		remove = func() error { return nil }
	}
	if kafka.TopicID(l.Manifest.Files[bucket.TopicFile]) == "" {
		return remove()
	}

	endsVersion := len(l.Segments) > 0 || l.Cause == BrokerRemovedSegments // the cleaner may keep all base offsets
	if endsVersion && l.Manifest.Compacted && k.KeepsHistory(l.Name.Topic) {
		k.Note(Removal{Cluster: l.Cluster, Manifest: l.Manifest, Cleaned: true})
	}
	k.addToHistory(l.Cluster, l.Manifest, l.Segments, 0)

	if !k.Enabled() || l.Cause == BrokerRemovedSegments || k.isKept(l) {
		return remove()
	}
	return k.keepFinal(l.finalManifest(), remove)
}

// isKept reports whether an earlier process or call has kept a loss that the stored manifests show.
func (k *Keeper) isKept(l Loss) bool {
	if l.Described.IsZero() {
		return false
	}
	last := k.lastRemovals()[l.Manifest.Path]
	return last != nil && last.Removed.After(l.Described.Add(-bucket.ManifestLag))
}

func (l Loss) finalManifest() *bucket.FinalManifest {
	start, hasStart := l.LogStarts.Offset(l.Name, l.Created)
	watermark, _ := l.Watermarks.Offset(l.Name, l.Created)
	m := &bucket.FinalManifest{
		Cluster: l.Cluster, Manual: l.Cause == ByOperator, Manifest: l.Manifest,
		LogStart: max(l.Start, start), Watermark: watermark,
	}
	if hasStart {
		m.Checkpointed = &start
	}
	return m
}
