package restore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/iggy"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/manifest"
	"github.com/tierfs/tierfs/internal/volume/seed"
)

// iggyRules implements rules for Apache Iggy.
type iggyRules struct {
	*run
	metadata map[string][]byte // the server's metadata files, from the volume's manifest
	// hasMetadata is set if the directory has metadata of its own. order is the result of
	// [iggyRules.CompareMetadata] for that metadata and the store's.
	hasMetadata bool
	order       int
	inCluster   bool
}

func newIggy(r *run) (rules, error) {
	if r.BrokerOnly || len(r.TopicIDs) > 0 {
		return nil, fmt.Errorf("--topic-id and --broker-only are for Kafka, but volume %s belongs to Iggy; omit these flags; nothing was changed", r.Volume)
	}
	b := &iggyRules{run: r, metadata: maps.Clone(r.volume.Files)}
	maps.DeleteFunc(b.metadata, func(name string, _ []byte) bool { return !iggy.IsMetadataFile(name) })
	var local map[string][]byte
	var err error
	if !r.Absent {
		local, err = iggy.Metadata(r.Root, linux.Owner{}) // as root, because it is only compared
	}
	b.hasMetadata = len(local) > 0
	b.order = iggy.CompareMetadata(local, b.metadata)
	err = errors.Join(err, r.findUnknown(layout.Iggy, b.keepsNewerMetadata()))
	b.detectCluster()
	return b, err
}

// writesMetadata reports whether the store's metadata is written to the directory.
func (b *iggyRules) writesMetadata() bool {
	return len(b.metadata) > 0 && b.order < 0 && (b.Older || !b.inUse())
}

// keepsNewerMetadata reports whether the directory's metadata is kept because it is newer than the
// store's.
func (b *iggyRules) keepsNewerMetadata() bool { return b.Older && len(b.metadata) > 0 && b.order > 0 }

// accepts lets either value of --gaps accept a conflict. The log then follows the later lineage.
func (b *iggyRules) accepts(kind catalog.Kind) bool {
	return b.Gaps != RefuseGaps && (kind == catalog.Gap || kind == catalog.Conflict)
}

// finalize also keeps an empty partition, which needs its revision and its consumer offsets.
func (b *iggyRules) finalize(_ context.Context, l *catalog.Reader) (bool, error) {
	if tieredByIggy(l) {
		return false, nil
	}
	l.StartAfterGaps()
	if _, local := b.local[l.Name]; !local && b.keepsNewerMetadata() { // deleted after the manifest
		return false, nil
	}
	if b.setsAside(l) && len(l.Segments) == 0 { // a new topic can inherit only an empty log at offset 0
		l.StartAtZero()
	}
	return l.Iggy.Listed != nil || l.Next > 0 || len(catalog.Losses(l.Findings())) > 0, nil
}

// tieredByIggy reports whether the server tiers a partition itself. A restore leaves such a partition alone, because
// an empty log would contradict the server's own remote segments.
func tieredByIggy(l *catalog.Reader) bool {
	return l.Iggy.Listed != nil && l.Iggy.Listed.TieredByBroker
}

// ownsUnknown is strict, because the server deletes a directory that has the created.revision of an
// earlier topic, but adopts one without that file.
func (b *iggyRules) ownsUnknown(l *catalog.Reader) bool {
	if b.unknownFiles.local {
		return len(b.metadata) > 0 && b.order >= 0
	}
	isConflict := func(f catalog.Finding) bool { return f.Kind == catalog.Conflict }
	if l.Iggy.Listed == nil || slices.ContainsFunc(l.Findings(), isConflict) {
		return false
	}
	// The recreation of an empty topic causes no conflict, and metadata outside the volume may have it.
	return len(b.metadata) > 0 || l.Iggy.Listed.FirstTimestamp != 0 || len(l.Segments) == 0
}

func (b *iggyRules) advise(context.Context) {
	if !b.restoresPartitions() {
		return
	}
	switch {
	case b.keepsNewerMetadata():
		b.note("the directory's metadata is newer than the copy in the store, so it is kept, and no partition is added or removed")
	case len(b.metadata) > 0 && len(b.local) > 0:
		b.note("the streams, topics, users and the consumer offsets of restored partitions come from " +
			"the volume's last manifest. A partition that is not restored keeps its own consumer offsets")
	case len(b.metadata) > 0:
		b.note("the streams, topics, users and consumer offsets come from the volume's last manifest")
	case b.volume.ListsIggy():
		b.warnFirst("the server's metadata is not in the store, because it was outside the mounted directory. " +
			"Start the server only with metadata that has these topics. Unless it is a node of a cluster, remove " + iggy.InitializationDir + "/ from its data directory first")
	case b.hasMetadata:
		b.warnFirst("the store has no copy of the server's metadata, so the directory keeps its " +
			"own. If topics were created or deleted since, copy metadata/snapshot.bin " +
			"and metadata/journal.wal from a stopped node that has those changes")
	default:
		b.result.NoMetadata = true
		b.warnFirst("the store has no copy of the server's metadata: the volume's manifest is lost, or an older tierfs wrote it. After the mount, and before the server starts, " +
			"copy metadata/ from a backup, or metadata/snapshot.bin and metadata/journal.wal from a stopped node of the cluster")
	}
	for _, name := range slices.Sorted(maps.Keys(b.local)) {
		if b.deleted(name) {
			b.note("%s is removed: the server had deleted it by the time of the volume's last manifest", name)
		}
	}
	if b.volume.Unknown == nil && !b.inUse() {
		b.note("no manifest records the server's other files. Iggy 0.10 does not start without " +
			"storage-format: copy that file from a server of the version that wrote the data")
	}
	b.adviseOnCluster()
	if b.As != "" {
		b.note("the server of a clone must not be able to reach the original's cluster: it has the same replica id")
	}
}

func (b *iggyRules) seed(ctx context.Context, l *catalog.Reader, m *bucket.Manifest, o seed.Options) (err error) {
	files, err := b.partitionFiles(l.Log)
	if err != nil {
		return err
	}
	o.Parent, err = b.makeDirs(b.staging, path.Dir(l.Name))
	if err != nil {
		return err
	}
	defer unix.Close(o.Parent)
	dirs := iggy.OffsetDirs()
	if b.setsAside(l) && len(l.Segments) > 0 {
		m.Path, err = b.asideName(l.Name)
		if err != nil {
			return err
		}
		dirs = nil
		files = nil // a fenced directory has only segments
	}
	o.Finish = func(dir int) error {
		if err := b.writeFiles(dir, dirs, files); err != nil {
			return err
		}
		if err := b.writeUnknownOf(l, dir); err != nil {
			return err
		}
		return b.markMissing(l, dir)
	}
	return seed.Partition(ctx, m, o)
}

// lowerOffsets returns the new contents of the consumer offsets that are beyond a log's end.
func (b *iggyRules) lowerOffsets(partition string, files map[string][]byte, end uint64) map[string][]byte {
	lowered := iggy.LoweredOffsets(files, end)
	if len(lowered) > 0 {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.note("%s ends at offset %d; each consumer that had read beyond it continues at that end", partition, end)
	}
	return lowered
}

// partitionFiles returns the small files that match the metadata: the manifest's, or else those of
// the directory that is being replaced.
func (b *iggyRules) partitionFiles(l *catalog.Log) (files map[string][]byte, err error) {
	_, local := b.local[l.Name]
	switch {
	case local && (l.Iggy.Listed == nil || b.keepsNewerMetadata()):
		err = inDir(b.Root, l.Name, func(dir int) (err error) {
			files, err = iggy.PartitionFiles(dir)
			return err
		})
	case l.Iggy.Listed != nil:
		files = maps.Clone(l.Iggy.Listed.Files)
	}
	maps.Copy(files, b.lowerOffsets(l.Name, files, l.Next))
	maps.DeleteFunc(files, func(name string, content []byte) bool {
		start, anchor := iggy.AnchorOf(name)
		strayAnchor := anchor && !hasSegment(l, start)
		isValid := iggy.IsPartitionFile(name) || manifest.ValidUnknown(b.unknownFiles.broker, l.Name, name)
		return !isValid || len(content) == 0 || strayAnchor
	})
	return files, err
}

func (b *iggyRules) writeRoot() error {
	if !b.restoresPartitions() {
		return nil
	}
	for _, at := range iggyDirs(b.staging, "") {
		if err := inDir(b.staging, at, seed.RemovePartial); err != nil {
			return err
		}
	}
	b.reportNotUploaded()
	b.reportAside(setAside(b.staging))
	if b.writesMetadata() {
		write := func() error { return b.writeFiles(b.staging, []string{iggy.MetadataDir}, b.metadata) }
		if err := b.Step.Do("root:metadata", write); err != nil {
			return err
		}
	}
	if err := b.Step.Do("root:consensus", b.forgetInitialization); err != nil {
		return err
	}
	if !b.inUse() {
		return nil
	}
	return b.Step.Do("root:deleted", b.updateLocal)
}

// reportNotUploaded reports where each restored log ends, and which logs tierfs has never uploaded.
func (b *iggyRules) reportNotUploaded() {
	for name, planned := range b.journal.Planned {
		f := catalog.Finding{Kind: catalog.NotUploaded, Partition: name, From: planned.Stored, To: catalog.Unbounded}
		f.Text = fmt.Sprintf("messages from offset %d on, if there were any, were not uploaded", f.From)
		if f.From < planned.Watermark {
			f.Text = fmt.Sprintf("offsets %d to %d at least were not uploaded", f.From, planned.Watermark-1)
			b.result.Lost = append(b.result.Lost, f.String())
		}
		b.result.Findings = append(b.result.Findings, f)
	}

	b.journal.TieredByBroker = slices.DeleteFunc(b.volume.TieredByIggy(), func(name string) bool {
		_, local := b.local[name]
		return local
	})
	for _, name := range b.journal.TieredByBroker {
		f := catalog.PartitionFinding(catalog.NotUploaded, name, "not restored, because Iggy tiers this topic itself")
		b.result.Lost = append(b.result.Lost, f.String())
		b.result.Findings = append(b.result.Findings, f)
	}
	slices.Sort(b.result.Lost)
}
