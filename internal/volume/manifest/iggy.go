package manifest

import (
	"bytes"
	"cmp"
	"errors"
	"path"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/iggy"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/volume/disk"
)

// addIggyPartition adds an Iggy partition to its volume's manifest, even if the partition is
// fenced or not tiered. A restore treats a partition that is not in the manifest as deleted.
func (b *Builder) addIggyPartition(m *bucket.VolumeManifest, p Snapshot, snapshot func() Snapshot, broker *layout.Broker) error {
	if _, why := broker.Classify(p.Path); why == layout.NotPartition {
		return nil
	}
	dir, failure := b.opt.Disk.OpenDir(p.Dir)
	if errors.Is(failure, unix.ESTALE) { // the broker has just removed the directory
		return nil
	}
	opened := failure == nil
	var state bucket.LogState
	if opened {
		defer unix.Close(dir)
		state.Files, failure = iggy.PartitionFiles(dir)
		state.OneReplica = iggy.HasOneReplica(dir)
	}
	now := snapshot()
	state.Start = now.Oldest
	state.Active = now.Active
	state.TieredByBroker = now.State.Never == layout.TieredByBroker
	// The first segment may be damaged, or retention may have just removed it. A later timestamp is
	// better than 0, for which a restore ignores all uploads.
	for s := range now.Segments {
		if s.Uploaded {
			state.FirstTimestamp = s.Marker.FirstTimestamp
		} else if opened {
			var err error
			state.FirstTimestamp, err = backing.IggyFirstTimestamp(dir, s.Start)
			failure = cmp.Or(failure, err)
		}
		if state.FirstTimestamp != 0 {
			break
		}
	}
	m.Logs[p.Path] = state
	return failure
}

// omitChangedRevisions leaves out the revision of each partition that was recreated while the manifest
// was built. The server deletes a directory whose revision is older than that in its metadata.
func (b *Builder) omitChangedRevisions(m *bucket.VolumeManifest) {
	const name = iggy.RevisionFile
	for partition, files := range m.Unknown {
		if files[name].Content == nil {
			continue
		}
		now, err := disk.ReadSmallFile(b.opt.Disk.Root, path.Join(partition, name))
		if err != nil || !bytes.Equal(now, files[name].Content) {
			files[name] = bucket.UnknownFile{Omitted: "changed while it was copied"}
		}
	}
}
