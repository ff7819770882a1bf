package restore

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/catalog"
)

// plan decides, for each partition of the volume, whether and how far it is restored.
func (r *run) plan(ctx context.Context) error {
	names, findings, err := r.catalog.Partitions(ctx, r.volume)
	if err != nil {
		return err
	}
	ofVolume := func(f catalog.Finding) bool { return f.Partition == "" }
	if i := slices.IndexFunc(catalog.Losses(findings), ofVolume); i >= 0 {
		return fmt.Errorf("%s; nothing was changed", catalog.Losses(findings)[i])
	}
	r.rules, err = r.chooseRules(names)
	if err != nil {
		return err
	}
	if err := r.recoverRegistry(ctx); err != nil || !r.restoresPartitions() {
		return err
	}
	if len(r.completing) > 0 && !r.Older {
		names = slices.Clone(r.completing)
		findings = nil
	}
	for _, topic := range r.NamedTopics {
		inTopic := func(name string) bool { return catalog.TopicOf(name) == topic }
		if !slices.ContainsFunc(slices.Concat(names, slices.Collect(maps.Keys(r.local))), inTopic) {
			return fmt.Errorf("--topic-id names the topic %s, but volume %s has no partition of that topic in the store; nothing was changed", topic, r.Volume)
		}
	}
	r.journal.DamagedBackups = r.damagedBackups(names)
	names = r.resume(names, findings)
	g, planning := errgroup.WithContext(ctx)
	g.SetLimit(planners)
	for _, name := range names {
		g.Go(func() error {
			l, err := r.catalog.OpenLog(planning, r.query(name))
			if err != nil {
				return err
			}
			l, err = r.decide(planning, l)
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			r.mu.Lock()
			defer r.mu.Unlock()
			if l != nil {
				r.logs = append(r.logs, l)
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	slices.SortFunc(r.logs, func(a, b *catalog.Reader) int { return cmp.Compare(a.Name, b.Name) })
	switch j := r.journal; {
	case len(j.Planned) > 0:
	case len(j.Stopped) > 0 && !r.Older:
		return fmt.Errorf("%s; nothing was changed", whyStopped(j.Stopped, j.Findings))
	case !r.inUse():
		return fmt.Errorf("the store has no partition of volume %s that can be restored%s", r.Volume, formatFindings(j.Findings))
	}
	return nil
}

// query returns the catalog query for a partition, including what an earlier restore into the
// directory recorded about it.
func (r *run) query(name string) catalog.RestoreQuery {
	q := catalog.RestoreQuery{Name: name, Volume: r.volume, TopicID: r.TopicIDs[catalog.TopicOf(name)], Alone: r.Alone}
	// Iggy cannot skip a hole, so it would lose the whole log before an unfinished upload.
	q.KeepHoles = r.Gaps == KeepGaps && catalog.LayoutOf(name) == layout.Kafka
	q.Listed = r.earlier.Partitions[name].Listed
	q.CreatedAfter = r.earlier.Partitions[name].CreatedAfter
	if was := r.earlier.Partitions[name]; was.TopicID != "" && (q.TopicID == "" || q.TopicID == was.TopicID) {
		q.TopicID = was.TopicID
		q.KnownStart = was.Start
	}
	return q
}

// resume keeps the journal's entries for the partitions that an interrupted run has seeded, and
// adds the volume's findings. It returns the partitions that remain to be planned.
func (r *run) resume(names []string, findings []catalog.Finding) []string {
	j := &r.journal
	unseeded := func(name string) bool { _, ok := r.seeded[name]; return !ok }
	names = slices.DeleteFunc(names, func(name string) bool { return !unseeded(name) || j.moved(name) })
	j.Findings = slices.DeleteFunc(j.Findings, func(f catalog.Finding) bool {
		return unseeded(f.Partition) && f.Kind != catalog.Moved
	})
	earlier := j.Planned
	starts := j.Starts
	j.Planned = map[string]planned{}
	j.Starts = map[string]uint64{}
	j.Stopped = nil
	for name := range r.seeded {
		j.Planned[name] = earlier[name]
		if start, ok := starts[name]; ok {
			j.Starts[name] = start
		}
	}
	for _, f := range findings {
		_, local := r.local[f.Partition]
		if local && f.Kind == catalog.Moved {
			f = catalog.PartitionFinding(catalog.Duplicate, f.Partition, "%s, and also in this older state. Remove this copy through the mount: Kafka does not start with both",
				strings.TrimPrefix(f.Text, "not restored: "))
		} else if local || !unseeded(f.Partition) {
			continue
		}
		j.Findings = append(j.Findings, f)
		if f.Kind.Severity() == catalog.Loss && !slices.Contains(j.Stopped, f.Partition) {
			j.Stopped = append(j.Stopped, f.Partition)
		}
		j.Partial = j.Partial || f.Kind != catalog.LeftOut
	}
	return names
}

// decide applies the operator's options to a log, and records the outcome in the journal. It
// returns the log to seed, or nil.
func (r *run) decide(ctx context.Context, l *catalog.Reader) (*catalog.Reader, error) {
	l.ReportManualRemoval()
	local, err := r.rules.compareLocal(l)
	if err != nil {
		return nil, err
	}
	losses := slices.DeleteFunc(catalog.Losses(l.Findings()), local.covers)
	if slices.ContainsFunc(losses, func(f catalog.Finding) bool { return !r.rules.accepts(f.Kind) }) {
		r.updateJournal(l, func(j *journal) { j.stop(l.Log) })
		return nil, nil
	}
	stored := l.End()
	if r.Gaps == TruncateAtGaps || local.hasMissing(l) {
		l.TruncateAtGap()
	}
	if local.stays(l.Log) {
		r.updateJournal(l, func(j *journal) {
			local.keep(j, l)
			r.removed[l.Name] = local.removed
		})
		return nil, nil
	}

	if r.As == "" && !r.volume.Clone() { // a clone follows none of the original's replicas
		r.checkComplete(ctx, l)
		switch outdated, err := l.RejectOutdated(ctx); {
		case err != nil:
			return nil, err
		case outdated != nil && r.Gaps == RefuseGaps:
			r.updateJournal(l, func(j *journal) { j.stop(l.Log) })
			return nil, nil
		case outdated != nil && r.Gaps == TruncateAtGaps:
			l.TruncateAtGap()
		}
	}

	switch wanted, err := r.rules.finalize(ctx, l); {
	case l.CanRetry(err):
		l, err = l.Retry(ctx)
		if err != nil {
			return nil, err
		}
		return r.decide(ctx, l)
	case err != nil:
		return nil, err
	case !wanted:
		r.updateJournal(l, func(j *journal) {
			if slices.Contains(r.completing, l.Name) {
				j.Findings = append(j.Findings, catalog.PartitionFinding(catalog.Gap, l.Name, "the store no longer has any of its segments"))
				j.stop(l.Log)
			} else {
				r.empty[l.Name] = l.Watermark
			}
		})
		return nil, nil
	}
	_, omitted := r.unknownOf(l)
	r.updateJournal(l, func(j *journal) {
		j.Findings = append(j.Findings, omitted...)
		j.Planned[l.Name] = planned{
			Segments: int64(len(l.Segments)), Bytes: l.Bytes(),
			Watermark: l.Watermark, Stored: stored, Tail: tailOf(l.Log),
		}
		if end := l.End(); end < stored {
			j.Findings = append(j.Findings, catalog.Finding{Kind: catalog.Cut, Partition: l.Name, From: end, To: stored - 1, Text: fmt.Sprintf(
				"--gaps cut leaves out offsets %d to %d. Their objects stay in the "+
					"store; before the broker starts, `--older --gaps keep` can still add them", end, stored-1)})
		}
		first := l.Next
		if len(l.Segments) > 0 {
			first = l.Segments[0].Start
		}
		j.setStart(l.Log, first)
	})
	return l, nil
}

func (g Gaps) accepts(kind catalog.Kind) bool {
	return (kind == catalog.Gap && g != RefuseGaps) || (kind == catalog.Conflict && g == TruncateAtGaps)
}

// updateJournal replaces a partition's entries in the journal.
func (r *run) updateJournal(l *catalog.Reader, outcome func(*journal)) {
	findings := l.Findings()
	r.mu.Lock()
	defer r.mu.Unlock()
	j := &r.journal
	j.forget(l.Name)
	j.Findings = append(j.Findings, findings...)
	j.Partial = j.Partial || l.Own().Keep || slices.ContainsFunc(findings, func(f catalog.Finding) bool {
		return f.Kind == catalog.Pending || f.Kind.Severity() == catalog.Loss
	})
	outcome(j)
}

// checkSpace adds a note on how much must be downloaded, and returns an error if the disk has too
// little free space.
func (r *run) checkSpace() error {
	var needed, tails uint64
	for _, l := range r.logs {
		if l.Tail != nil {
			tails += uint64(l.Tail.Size)
		}
		for _, s := range l.Segments {
			if s.Copies[0].NeedsDownload() {
				needed += uint64(s.Size)
			}
		}
	}
	var disk unix.Statfs_t
	if err := unix.Fstatfs(r.Root, &disk); err != nil || needed+tails == 0 {
		return err
	}
	free := disk.Bavail * uint64(disk.Bsize)
	if free < tails {
		return fmt.Errorf("up to %s of records follow the usable segments and must be downloaded, but the disk has %s free; "+
			"use a larger disk, or add --alone to use only this volume's objects; nothing was changed",
			humanize.IBytes(tails), humanize.IBytes(free))
	}
	if needed == 0 {
		return nil
	}
	what := humanize.IBytes(needed) + " are only in objects that this volume cannot reference, such as the private objects of other volumes, and must be downloaded"
	free -= tails
	if free < needed {
		return fmt.Errorf("%s, but the disk has %s free; use a larger disk, or add --alone to use only this volume's objects; nothing was changed", what, humanize.IBytes(free))
	}
	r.note("%s; --alone uses only this volume's objects", what)
	return nil
}

// noteUnusedFlags adds a note if some options have no effect on this directory.
func (r *run) noteUnusedFlags() {
	if !r.restoresPartitions() && (r.Gaps != RefuseGaps || r.Alone || len(r.TopicIDs) > 0) {
		r.note("--gaps, --alone and --topic-id have no effect: only .tierfs is recreated. Add --older to restore partitions too")
	}
}

// whyStopped explains why partitions were left out, and which options would restore them.
func whyStopped(stopped []string, findings []catalog.Finding) string {
	losses := slices.DeleteFunc(catalog.Losses(findings), func(f catalog.Finding) bool {
		return !slices.Contains(stopped, f.Partition)
	})
	slices.SortStableFunc(losses, func(a, b catalog.Finding) int { return cmp.Compare(a.Partition, b.Partition) })
	text := fmt.Sprintf("%d partitions cannot be restored", len(stopped))
	if len(stopped) == 1 {
		text = "1 partition cannot be restored"
	}
	text += formatFindings(losses)
	if len(stopped) > 0 && catalog.LayoutOf(stopped[0]) == layout.Iggy {
		return text + "; run the command again with `--gaps cut` to end each log before a gap or a conflict, or with `--gaps keep` to begin it after the last one"
	}
	if slices.ContainsFunc(losses, func(f catalog.Finding) bool { return f.Kind == catalog.Gap }) {
		text += "; run the command again with `--gaps cut` to end each log before the gap, if " +
			"other replicas have the rest, or with `--gaps keep` to let consumers skip the gap"
	}
	if slices.ContainsFunc(losses, func(f catalog.Finding) bool { return f.Kind == catalog.Conflict }) {
		text += "; run the command again with `--gaps cut` to end each log before " +
			"the conflict, or with `--alone` to use only this volume's objects"
	}
	return text
}

// formatFindings formats the first few findings as a parenthesis that can follow a sentence.
func formatFindings(all []catalog.Finding) string {
	const few = 5
	var lines []string
	for _, f := range all[:min(few, len(all))] {
		lines = append(lines, f.String())
	}
	if len(all) > few {
		lines = append(lines, fmt.Sprintf("and %d more", len(all)-few))
	}
	if len(lines) == 0 {
		return ""
	}
	return " (" + strings.Join(lines, "; ") + ")"
}
