package restore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/iggy"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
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
}

// startFetchers is the number of start files of one partition that are built concurrently.
const startFetchers = 16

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
	return b, errors.Join(err, r.findUnknown(layout.Iggy, b.keepsNewerMetadata()))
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

// finalize also keeps an empty partition, which needs its purge.gen and its consumer offsets.
func (b *iggyRules) finalize(_ context.Context, l *catalog.Reader) (bool, error) {
	l.StartAfterGaps()
	if _, local := b.local[l.Name]; !local && b.keepsNewerMetadata() { // deleted after the manifest
		return false, nil
	}
	if b.unknown(l.Log) && len(l.Segments) == 0 { // a new topic can inherit only an empty log at offset 0
		l.StartAtZero()
	}
	return l.Iggy.Listed != nil || l.Next > 0 || len(catalog.Losses(l.Findings())) > 0, nil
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

// noteOmitted names the server's files that no restore from this manifest brings back.
func (b *iggyRules) noteOmitted() {
	b.note("the partitions' consensus state is not restored (superblock.*, prepares-*, .install-* and %s/), "+
		"because it describes messages that may not be in the store", iggy.InitializationDir)
	if len(b.journal.Planned) > 0 && !b.Absent && linux.Stat(b.Root, iggy.InitializationDir, new(unix.Stat_t)) == nil {
		b.note("a single server does not serve the restored partitions until you move %s/ out of the directory; "+
			"in a cluster, leave it, and the node copies them from the other nodes", iggy.InitializationDir)
	}
	if b.volume.Unknown == nil && !b.inUse() {
		b.note("no manifest records the server's other files. Iggy 0.10 does not start without " +
			"storage-format: copy that file from a server of the version that wrote the data")
	}
}

func (b *iggyRules) advise(context.Context) {
	if !b.restoresPartitions() {
		return
	}
	const purges = "Copy each partition's purge.gen too, or the server purges every previously purged topic again"
	switch {
	case b.keepsNewerMetadata():
		b.note("the directory's metadata is newer than the copy in the store, so it is kept, and no partition is added or removed")
	case len(b.metadata) > 0 && len(b.local) > 0:
		b.note("the streams, topics, users and the consumer offsets of restored partitions come from " +
			"the volume's last manifest. A partition that is not restored keeps its own consumer offsets")
	case len(b.metadata) > 0:
		b.note("the streams, topics, users and consumer offsets come from the volume's last manifest")
	case b.volume.ListsIggy():
		b.warnFirst("the server's metadata is not in the store, because it was outside the mounted directory. Start the server only with metadata that has these topics and their purges")
	case b.hasMetadata:
		b.warnFirst("the store has no copy of the server's metadata, so the directory keeps its " +
			"own. If topics were created, purged or deleted since, copy metadata/snapshot.bin " +
			"and metadata/journal.wal from a stopped node that has those changes. " + purges)
	default:
		b.result.NoMetadata = true
		b.warnFirst("the store has no copy of the server's metadata: the volume's manifest is lost, or an older tierfs wrote it. After the mount, and before the server starts, " +
			"copy metadata/ from a backup, or metadata/snapshot.bin and metadata/journal.wal from a stopped node of the cluster. " + purges)
	}
	for _, name := range slices.Sorted(maps.Keys(b.local)) {
		if b.deleted(name) {
			b.note("%s is removed: the server had deleted it by the time of the volume's last manifest", name)
		}
	}
	b.noteOmitted()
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
	if b.unknown(l.Log) && len(l.Segments) > 0 {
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
		return writeStartFiles(ctx, dir, l, m, o)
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
		return !iggy.IsPartitionFile(name) || len(content) == 0 || strayAnchor
	})
	return files, err
}

// writeStartFiles saves the pages that the server reads at startup, so that the server can start
// while the store is unreachable.
func writeStartFiles(ctx context.Context, dir int, l *catalog.Reader, m *bucket.Manifest, o seed.Options) error {
	var g errgroup.Group // no cancellation: the caller learns of all unusable copies in one pass
	g.SetLimit(startFetchers)
	for i, s := range l.Segments {
		if o.Local[i] != nil {
			continue
		}
		g.Go(func() error {
			index, err := durable.ReadFile(dir, segment.FormatBaseOffset(s.Start)+bucket.IndexSuffix, remote.MaxSidecarSize)
			if err != nil {
				return err
			}
			content, err := l.StartFile(ctx, s, m.Records[i], index)
			if content == nil {
				return err
			}
			name, _ := backing.StartName(backing.SegmentName(s.Start))
			return durable.WriteFile(dir, name, content, 0o644)
		})
	}
	return g.Wait()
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
	if !b.inUse() {
		return nil
	}
	return b.Step.Do("root:deleted", b.updateLocal)
}

// reportNotUploaded reports where each restored log ends.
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
	slices.Sort(b.result.Lost)
}
