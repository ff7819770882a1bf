package manifest

import (
	"errors"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/segment"
)

// Volume returns the volume's manifest, without a timestamp, and its key. broker is nil while the
// layout is unknown. Each of the functions in partitions takes a new snapshot of one partition.
func (b *Builder) Volume(broker *layout.Broker, partitions []func() Snapshot) (m *storefmt.VolumeManifest, key string, err error) {
	id := b.opt.Owner.Identity()
	m = &storefmt.VolumeManifest{Volume: id.ID, Home: storefmt.JoinKey(b.opt.Prefix, id.Name), Partitions: map[string]string{}}
	key = storefmt.VolumeManifestKey(b.opt.Prefix, id.Name)
	if broker == nil {
		return m, key, nil
	}
	m.Layout = broker.Kind()
	m.Logs = map[string]storefmt.LogState{}
	m.Unknown = b.unknown.Scan(b.opt.Disk.Root, broker)
	for _, snapshot := range partitions {
		if err := b.addPartition(m, snapshot, broker); err != nil {
			return nil, key, err
		}
	}
	for _, reg := range b.opt.Registry.All() {
		m.AttachedCopies = m.AttachedCopies || (reg.Shift != 0 && reg.Shared == "")
	}
	// Read last, so that the log start offsets are no older than the partitions' own files.
	if m.Layout == layout.Iggy {
		m.Files, err = backing.IggyMetadata(b.opt.Disk.Root)
		b.omitChangedRevisions(m)
	} else {
		m.Files, err = disk.ReadSmallFiles(b.opt.Disk.Root, broker.RootFiles())
	}
	return m, key, err
}

// addPartition adds a partition to its volume's manifest.
func (b *Builder) addPartition(m *storefmt.VolumeManifest, snapshot func() Snapshot, broker *layout.Broker) error {
	p := snapshot()
	if inc := p.State.ID(); !inc.IsZero() && !p.AwaitsTopicID && (p.Retained || p.hasUploads()) {
		m.Partitions[inc.String()] = p.Path
	}
	if m.Layout == layout.Iggy {
		return b.addIggyPartition(m, p, snapshot, broker)
	}
	names := slices.DeleteFunc(broker.PartitionFiles(0), func(name string) bool {
		_, _, perSegment := segment.ParseBaseOffset(name)
		return perSegment
	})
	if !p.Tiered || p.Count == 0 || len(names) == 0 {
		return nil
	}
	dir, err := b.opt.Disk.OpenDir(p.Dir)
	if errors.Is(err, unix.ESTALE) { // the broker has just removed the directory
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	files, err := disk.ReadSmallFiles(dir, names)
	m.Logs[p.Path] = storefmt.LogState{Start: p.First, Active: p.Active, Files: files, Compacted: p.Compacted}
	return err
}
