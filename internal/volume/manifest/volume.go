package manifest

import (
	"cmp"
	"errors"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/brokeruser"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/metrics/alert"
)

// Volume returns the volume's manifest, without a timestamp, and its key. broker is nil while the
// layout is unknown. Each of the functions in partitions takes a new snapshot of one partition.
func (b *Builder) Volume(broker *layout.Broker, partitions []func() Snapshot) (m *bucket.VolumeManifest, key string, err error) {
	id := b.opt.Owner.Identity()
	m = &bucket.VolumeManifest{Volume: id.ID, Home: bucket.JoinKey(b.opt.Prefix, id.Name), Partitions: map[string]string{}}
	key = bucket.VolumeManifestKey(b.opt.Prefix, id.Name)
	previous := cmp.Or(b.previous.Load(), &bucket.VolumeManifest{})
	m.FileMode = cmp.Or(brokeruser.FilesOf(b.opt.Disk.Root).Mode, previous.FileMode)

	switch {
	case broker != nil:
		m.Layout = broker.Kind()
		m.Logs = map[string]bucket.LogState{}
		m.Unknown = b.unknown.Scan(b.opt.Disk.Root, broker)
		b.addPartitions(m, partitions, broker)
		for _, reg := range b.opt.Registry.All() {
			m.AttachedCopies = m.AttachedCopies || (reg.Shift != 0 && reg.Shared == "")
		}
	case previous.Layout == layout.Kafka: // nothing in an emptied directory shows its layout
		m.Layout = layout.Kafka
		m.Logs = map[string]bucket.LogState{}
	}

	// Read last, so that the log start offsets are no older than the partitions' own files.
	switch m.Layout {
	case layout.Iggy:
		m.Files, err = backing.IggyMetadata(b.opt.Disk.Root)
		b.omitChangedRevisions(m)
		carryOver(m, previous)
	case layout.Kafka:
		err = b.addRootFiles(m, previous)
	}
	if err == nil {
		b.previous.Store(new(*m))
	}
	return m, key, err
}

// filesAlert is the condition of a volume manifest that lacks files of a partition, or has earlier
// versions of them.
const filesAlert = "manifest-files"

// addPartitions adds all partitions to their volume's manifest. A file that cannot be read must not
// hold back the other partitions, so it is reported in the status, and recorded for a restore's report.
func (b *Builder) addPartitions(m *bucket.VolumeManifest, partitions []func() Snapshot, broker *layout.Broker) {
	var faulty []string
	var failure error
	for _, snapshot := range partitions {
		p := snapshot()
		err := b.addPartition(m, p, snapshot, broker)
		if err == nil {
			continue
		}
		faulty = append(faulty, p.Path)
		failure = cmp.Or(failure, err)
		if errors.Is(err, errDamaged) { // the manifest has the intact content
			continue
		}
		if m.Unknown[p.Path] == nil {
			m.Unknown[p.Path] = bucket.UnknownFiles{}
		}
		m.Unknown[p.Path]["*"] = bucket.UnknownFile{Omitted: err.Error()}
	}

	changed := b.faulty.Swap(int64(len(faulty))) != int64(len(faulty))
	if failure == nil {
		alert.Clear(b.opt.Log, filesAlert)
	} else if changed {
		b.opt.Log.Warn("cannot read a file of a partition, or it is damaged; see docs/repair.md#removed-files",
			"partition", faulty[0], "partitions", len(faulty), "err", failure, alert.Ongoing(filesAlert))
	}
}

// addPartition adds a partition to its volume's manifest. After an error, the manifest lists the
// partition with the files that could be read.
func (b *Builder) addPartition(m *bucket.VolumeManifest, p Snapshot, snapshot func() Snapshot, broker *layout.Broker) error {
	if inc := p.State.ID(); !inc.IsZero() && !p.Unlisted && (p.Retained || p.hasUploads()) {
		m.Partitions[inc.String()] = p.Path
	}
	if m.Layout == layout.Iggy {
		return b.addIggyPartition(m, p, snapshot, broker)
	}
	if !p.Tiered || p.Count == 0 || m.Layout != layout.Kafka {
		return nil
	}
	dir, err := b.opt.Disk.OpenDir(p.Dir)
	if errors.Is(err, unix.ESTALE) { // the broker has just removed the directory
		return nil
	}
	state := bucket.LogState{Start: p.First, Active: p.Active, Segments: p.Count, Compacted: p.Compacted}
	var damage error
	if err == nil {
		defer unix.Close(dir)
		state.Files, damage, err = p.Files.read(dir)
	}
	m.Logs[p.Path] = state
	return cmp.Or(err, damage)
}
