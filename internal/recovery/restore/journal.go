package restore

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/catalog"
)

// Result describes what was restored, by this run and by the interrupted runs that it continues.
type Result struct {
	Volume     string `json:"volume"` // name of the restored volume
	Partitions int    `json:"partitions"`
	Segments   int64  `json:"segments"`
	Bytes      int64  `json:"bytes"` // total size of the segments
	// Tails lists the records that came from the backup, in addition to the segments.
	Tails []Tail `json:"tails,omitempty"`
	// Stopped lists the partitions that were left out because of a finding.
	Stopped []string `json:"stopped,omitempty"`
	// NoMetadata is set if the lost disk had the only copy of the cluster's metadata.
	NoMetadata bool `json:"no_metadata,omitempty"`
	// Findings lists all ways in which the directory may differ from the lost directory.
	Findings []catalog.Finding `json:"findings,omitempty"`
	// Lost has one line per partition that names the offsets that were not in the store.
	Lost []string `json:"lost,omitempty"`
	// Notes has the other findings, and instructions that the operator must follow before the
	// broker starts. It begins with the notes that were passed to Options.Begin.
	Notes []string `json:"notes,omitempty"`
}

// journal is the persistent state of a restore. A run that resumes after a crash reads it, and does
// not query the catalog again for partitions that have already been seeded.
type journal struct {
	// Older is set if the restore updates an older state. A resumed run then does so too,
	// regardless of its options.
	Older bool `json:"older,omitempty"`
	// Partial is set if the restore leaves out data in the store that the broker may have needed.
	Partial bool `json:"partial,omitempty"`
	// Behind has the partitions that lack more than the announced loss, and that no running replica can complete.
	Behind []string `json:"behind,omitempty"`
	// Split has the partitions whose last transactions may be partial.
	Split []string `json:"split,omitempty"`
	// DamagedBackups names the volumes whose unusable tail indexes may have had newer records.
	DamagedBackups []string `json:"damaged_backups,omitempty"`
	// TieredByBroker has the partitions that the directory lacks because the broker tiers them itself.
	TieredByBroker []string `json:"tiered_by_broker,omitempty"`
	// Broker is the broker's identity, as the owner object recorded it before the restore claimed
	// the volume.
	Broker string `json:"broker,omitempty"`
	// Began is when the first run began, by the store's clock.
	Began time.Time `json:"began,omitzero"`
	// Replaces is the nonce that the owner object had before the restore attempted its claim.
	Replaces string `json:"replaces,omitempty"`
	// Planned has the partitions that have been or will be seeded, and Starts has the log start
	// offsets that the broker must be told. Both are keyed by partition name.
	Planned  map[string]planned `json:"planned,omitempty"`
	Starts   map[string]uint64  `json:"starts,omitempty"`
	Stopped  []string           `json:"stopped,omitempty"`
	Findings []catalog.Finding  `json:"findings,omitempty"`
	// Known has the information about the stopped partitions that a later run needs.
	Known map[string]stopped `json:"known,omitempty"`
	// Found has findings as plain text. Only journals in the old format have it.
	Found []string `json:"found,omitempty"`
	// Result is set once the staging directory is complete.
	Result Result `json:"result,omitzero"`
}

type planned struct {
	Segments  int64  `json:"segments"`
	Bytes     int64  `json:"bytes"`
	Watermark uint64 `json:"watermark,omitempty"`
	// the offset after the last one in the store, even with --gaps cut
	Stored uint64 `json:"stored,omitempty"`
	Tail   *Tail  `json:"tail,omitempty"`
}

// readJournal is the inverse of [run.writeJournal].
func readJournal(root int, j *journal) error {
	var raw json.RawMessage
	if err := backing.ReadJournal(root, &raw); err != nil || raw == nil {
		return err
	}
	var into any = j
	if raw[0] == '[' {
		into = &[1]*journal{j}
	}
	if err := json.Unmarshal(raw, into); err != nil {
		return fmt.Errorf("the journal of the unfinished restore: %w", err)
	}
	return nil
}

// writeJournal writes the journal to the staging directory. The journal of an Iggy volume is
// wrapped in an array, so that versions without support for Iggy restores refuse it. They would
// finish the restore by replacing all of streams/, including the partitions that must be kept.
func (r *run) writeJournal() error {
	if _, nested := r.rules.(*iggyRules); nested {
		return backing.WriteJournal(r.staging, []journal{r.journal})
	}
	return backing.WriteJournal(r.staging, r.journal)
}

// forget removes a partition's entries from the journal.
func (j *journal) forget(name string) {
	delete(j.Planned, name)
	delete(j.Starts, name)
	j.Stopped = slices.DeleteFunc(j.Stopped, func(one string) bool { return one == name })
	j.Findings = slices.DeleteFunc(j.Findings, func(f catalog.Finding) bool { return f.Partition == name })
}

// setStart records the log start offset of a seeded partition whose first segment has the base
// offset first, if the broker must be told.
func (j *journal) setStart(l *catalog.Log, first uint64) {
	if start, needed := l.Kafka().CheckpointEntry(first); needed {
		j.Starts[l.Name] = start
	}
}

// stop records that a partition is left out.
func (j *journal) stop(l *catalog.Log) {
	known := stopped{TopicID: l.TopicID, Listed: l.Iggy.Listed, CreatedAfter: l.Iggy.CreatedAfter}
	if l.StartKnown {
		known.Start = &l.Start
	}
	if j.Known == nil {
		j.Known = map[string]stopped{}
	}
	j.Stopped = append(j.Stopped, l.Name)
	j.Known[l.Name] = known
}

// leftOut reports whether a finding already states that a partition is not restored.
func (j *journal) leftOut(name string) bool {
	return slices.Contains(j.Stopped, name) || j.moved(name)
}

func (j *journal) moved(name string) bool {
	return slices.ContainsFunc(j.Findings, func(f catalog.Finding) bool {
		return f.Partition == name && f.Kind == catalog.Moved
	})
}

// broker returns the lost broker's identity. The owner object no longer has it once a restore has
// claimed the volume.
func (r *run) broker() string {
	return cmp.Or(
		r.volume.Owner.Broker, r.journal.Broker,
		kafka.DescribeBroker(func(name string) ([]byte, error) { return r.volume.Files[name], nil }),
	)
}

func (r *run) note(format string, args ...any) {
	r.result.Notes = append(r.result.Notes, fmt.Sprintf(format, args...))
}

// noteFindings adds the findings that are not among the notes yet.
func (r *run) noteFindings() {
	lines := slices.Clone(r.journal.Found)
	for _, f := range r.journal.Findings {
		lines = append(lines, f.String())
	}
	slices.Sort(lines)
	noted := slices.Sorted(slices.Values(r.result.Notes))
	for _, line := range slices.Compact(lines) {
		if _, found := slices.BinarySearch(noted, line); !found {
			r.result.Notes = append(r.result.Notes, line)
		}
	}
}

// savePlan writes the journal. It must be called before a planned partition is seeded.
func (r *run) savePlan() error {
	r.journal.Older = r.Older
	return r.writeJournal()
}

// saveResult adds the result to the journal, after all planned partitions have been seeded.
func (r *run) saveResult() error {
	r.completeResult()
	return r.writeJournal()
}

// completeResult sums up the planned partitions, and stores the result in r.journal.
func (r *run) completeResult() {
	for _, p := range r.journal.Planned {
		r.result.Partitions++
		r.result.Segments += p.Segments
		r.result.Bytes += p.Bytes
		if p.Tail != nil {
			r.result.Tails = append(r.result.Tails, *p.Tail)
		}
	}
	slices.SortFunc(r.result.Tails, func(a, b Tail) int { return cmp.Compare(a.Partition, b.Partition) })
	r.noteFindings()
	r.reportFindings()
	r.journal.Result = r.result
}

// reportFindings copies the stopped partitions and the findings to the result. It sorts them, because
// the partitions are handled in parallel.
func (r *run) reportFindings() {
	r.result.Stopped = slices.Sorted(slices.Values(r.journal.Stopped))
	findings := slices.Concat(r.result.Findings, r.journal.Findings)
	r.result.Findings = slices.Compact(slices.SortedFunc(slices.Values(findings), func(a, b catalog.Finding) int {
		return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.From, b.From), cmp.Compare(a.Text, b.Text))
	}))
}
