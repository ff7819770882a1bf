package restore

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/volume/seed"
)

// Kafka's files in the root of a log directory.
const (
	// cleanFile marks a clean shutdown, which tells Kafka that no record was lost. A restore never
	// writes it, and removes it from an older state.
	cleanFile     = ".kafka_cleanshutdown"
	metaFile      = bucket.MetaFile
	recoveryFile  = seed.RecoveryFile
	watermarkFile = bucket.WatermarkFile
	logStartFile  = bucket.LogStartFile
)

// writeRoot writes the broker's files in the root.
func (r kafkaRules) writeRoot() error {
	next, err := activeSegments(r.staging)
	if err != nil {
		return err
	}
	ends, recoveryPoints := r.logEnds(next)
	if r.Older || len(r.completing) > 0 {
		unlink := func() error { return durable.Unlink(r.Root, cleanFile) }
		if err := r.Step.Do("unclean", unlink); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if !r.restoresPartitions() {
		return nil
	}
	r.reportNotUploaded(ends)
	files := map[string][]byte{}
	if len(ends) > 0 {
		files[recoveryFile], files[watermarkFile] = r.merged(recoveryFile, recoveryPoints), r.merged(watermarkFile, ends)
	}
	if starts := r.logStarts(ends); starts != nil {
		files[logStartFile] = starts
	}
	if r.meta != nil {
		files[metaFile] = r.meta
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		// The new file would lack the entries of the partitions that stay.
		if _, err := backing.ReadOptional(r.Root, name); err != nil {
			return err
		}
		write := func() error { return r.writeFile(r.staging, name, files[name], r.seedOptions().FileMode()) }
		if err := r.Step.Do("root:"+name, write); err != nil {
			return err
		}
	}
	return nil
}

// logEnds returns the log end offsets and the recovery points of the seeded partitions, given the
// base offsets of their active segments.
func (r kafkaRules) logEnds(active map[string]uint64) (ends, recoveryPoints map[layout.Partition]uint64) {
	// Kafka recovers the active segment, and so rebuilds the producer state from a tail's records.
	ends = map[layout.Partition]uint64{}
	recoveryPoints = map[layout.Partition]uint64{}
	for at, offset := range active {
		p := partitionOf(at)
		ends[p], recoveryPoints[p] = offset, offset
		if tail := r.journal.Planned[at].Tail; tail != nil {
			ends[p] = tail.To + 1
		}
	}
	return ends, recoveryPoints
}

// merged returns one of the directory's checkpoints, updated with the offsets of the seeded
// partitions.
func (r *run) merged(name string, ends map[layout.Partition]uint64) []byte {
	all := r.checkpoint(name)
	maps.Copy(all, ends)
	return layout.FormatCheckpoint(all)
}

// logStarts returns the checkpoint of log start offsets. It returns nil if neither the new nor the
// existing checkpoint has an entry. Kafka empties a log that ends below its entry.
func (r *run) logStarts(ends map[layout.Partition]uint64) []byte {
	all := r.checkpoint(logStartFile)
	had := len(all)
	for p := range ends {
		delete(all, p)
	}
	for name, start := range r.journal.Starts {
		p := partitionOf(name)
		all[p] = max(all[p], start)
	}
	if had+len(all) == 0 {
		return nil
	}
	return layout.FormatCheckpoint(all)
}

// reportNotUploaded reports the records that are not in the store. The last known high watermarks
// give a lower bound for them.
func (r kafkaRules) reportNotUploaded(ends map[layout.Partition]uint64) {
	marks := r.storedWatermarks()
	for name, planned := range r.journal.Planned {
		p := partitionOf(name)
		marks[p] = max(marks[p], planned.Watermark)
	}
	for name, mark := range r.empty {
		p := partitionOf(name)
		marks[p] = max(marks[p], mark)
	}
	pending := map[string]bool{}
	for _, f := range r.journal.Findings {
		pending[f.Partition] = pending[f.Partition] || f.Kind == catalog.Pending
	}
	own := r.checkpoint(watermarkFile)
	for p, mark := range marks {
		name := p.Topic + "-" + p.Number
		active, local := r.local[name]
		end, seeded := ends[p]
		end = max(end, r.journal.Planned[name].Stored)
		_, empty := r.empty[name]
		f := catalog.Finding{Kind: catalog.NotUploaded, Partition: name, From: end, To: catalog.Unbounded}
		localEnd := max(active, own[p]) // a lower bound
		reachesMark := end >= mark
		endsAtPending := seeded && pending[name]
		olderFallsShort := local && r.Older && localEnd < mark
		reportedElsewhere := len(r.completing) > 0 || r.journal.leftOut(name)

		switch {
		case endsAtPending && reachesMark:
			// The finding about the unfinished upload already says where the log ends.
			continue
		case endsAtPending:
			// The store has segments after the unfinished upload, so "not uploaded" would be false.
			f.Text = fmt.Sprintf("offsets %d to %d at least are not restored", end, mark-1)
		case (seeded || empty) && reachesMark:
			// No record is known to be lost, but the broker may have run on after the last watermark.
			f.Text = fmt.Sprintf("records from offset %d on, if there were any, were not uploaded", end)
			r.result.Findings = append(r.result.Findings, f)
			continue
		case seeded:
			// The broker had committed records beyond the end of the stored log.
			f.Text = fmt.Sprintf("offsets %d to %d at least were not uploaded", end, mark-1)
		case olderFallsShort:
			// The directory stays because the store has no more, but the broker had got further.
			f.From = localEnd
			f.Text = fmt.Sprintf("offsets %d to %d at least were not uploaded, and are beyond the high watermark of this older state", localEnd, mark-1)
		case local, mark == 0, reportedElsewhere:
			// The disk has the records, or there were none, or the first run or a finding names the loss.
			continue
		default:
			// Only the watermark shows that the partition had records.
			f.Text = fmt.Sprintf("no segment was uploaded, and the partition had offsets up to at least %d", mark-1)
		}
		r.result.Findings = append(r.result.Findings, f)
		r.result.Lost = append(r.result.Lost, f.String())
		r.checkNotUploaded(f)
	}
	slices.Sort(r.result.Lost)
}

// storedWatermarks returns the high watermarks in the volume's manifest. It omits and reports those that
// belong to another topic of a restored partition's name.
func (r kafkaRules) storedWatermarks() map[layout.Partition]uint64 {
	marks, err := layout.ParseCheckpoint(r.volume.Files[watermarkFile])
	if err != nil {
		r.note("tierfs cannot tell which records were written after the last uploads")
		return map[layout.Partition]uint64{}
	}
	names := slices.AppendSeq(slices.Collect(maps.Keys(r.journal.Planned)), maps.Keys(r.empty))
	slices.Sort(names)
	for _, name := range names {
		p := partitionOf(name)
		other := r.volume.OtherTopic(name, r.query(name).TopicID)
		if other == "" || marks[p] == 0 {
			continue
		}
		f := catalog.PartitionFinding(catalog.LeftOut, name, "the volume's last manifest has another topic of this name, with offsets up to at least %d. "+
			"If that topic still exists, restore into an empty directory with --topic-id %s=%s", marks[p]-1, p.Topic, other)
		r.result.Findings = append(r.result.Findings, f)
		r.note("%s", f)
		delete(marks, p)
	}
	return marks
}

// activeSegments maps each partition in a directory to the base offset of its last segment.
func activeSegments(root int) (map[string]uint64, error) {
	names, err := linux.Names(root)
	if err != nil {
		return nil, err
	}
	out := map[string]uint64{}
	for _, name := range append(names, iggyDirs(root, "*")...) {
		if partitionOf(name).Topic == "" && catalog.LayoutOf(name) != layout.Iggy {
			continue
		}
		starts, err := seed.LocalStarts(root, name)
		if err != nil {
			return nil, err
		}
		if len(starts) > 0 {
			out[name] = slices.Max(starts)
		}
	}
	return out, nil
}

// partitionOf parses the name of a Kafka partition directory. It returns the zero value for any
// other name.
func partitionOf(name string) layout.Partition {
	kafka, err := layout.Find(layout.Kafka, 0)
	if err != nil {
		return layout.Partition{}
	}
	p, _ := kafka.Classify(name)
	return p
}
