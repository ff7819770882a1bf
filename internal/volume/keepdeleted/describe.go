package keepdeleted

import (
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/archive/catalog"
	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/layout"
)

// maxCheckpoint bounds a checkpoint file of the broker, in bytes.
const maxCheckpoint = 64 << 20

// Replica is a Kafka partition that the broker is about to remove.
type Replica struct {
	Root, Dir int // descriptors of the backing directory and of the partition's directory
	Name      layout.Partition
	Cluster   string
	First     uint64 // base offset of the first segment
	Stray     bool   // the entries in the broker's checkpoints are of another directory
	// Manifest has the directory's path and small files, and its uploads if there are any.
	Manifest storefmt.Manifest
}

// Describe returns the final manifest of a replica, for [Keeper.Keep]. It returns nil if the
// directory has no topic id, because the catalog cannot tell such a topic from its successor.
func Describe(r Replica) *storefmt.FinalManifest {
	if catalog.TopicID(r.Manifest.Files[storefmt.TopicFile]) == "" {
		return nil
	}
	m := &storefmt.FinalManifest{Cluster: r.Cluster, LogStart: r.logStart(), Watermark: r.checkpoint(storefmt.WatermarkFile)[r.Name], Manifest: r.Manifest}
	if start, ok := r.checkpoint(storefmt.LogStartFile)[r.Name]; ok {
		m.Checkpointed = &start
	}
	return m
}

// logStart returns the log start offset. After a DeleteRecords call, Kafka takes up to a minute to
// write the new offset to its checkpoint, but at once moves the first leader epoch there. The first
// epoch also begins too late if an operator once deleted the epoch file, so it counts only while it
// is newer than the checkpoint.
func (r Replica) logStart() uint64 {
	start := max(r.First, r.checkpoint(storefmt.LogStartFile)[r.Name])
	epochs, _ := catalog.ParseEpochs(r.Manifest.Files[storefmt.LeaderEpochFile])
	if len(epochs) > 0 && !modified(r.Dir, storefmt.LeaderEpochFile).Before(modified(r.Root, storefmt.LogStartFile)) {
		start = max(start, epochs[0].Start)
	}
	return start
}

// checkpoint returns the offsets in one of the broker's checkpoints. As for the broker, a checkpoint
// that is missing or unreadable has no offsets.
func (r Replica) checkpoint(file string) map[layout.Partition]uint64 {
	b, err := durable.ReadFile(r.Root, file, maxCheckpoint)
	if err != nil || r.Stray {
		return nil
	}
	offsets, _ := layout.ParseCheckpoint(b)
	return offsets
}

// modified returns a file's modification time, or zero if the file is missing.
func modified(dir int, name string) time.Time {
	var st unix.Stat_t
	if sys.Stat(dir, name, &st) != nil {
		return time.Time{}
	}
	return time.Unix(st.Mtim.Unix())
}
