package restore

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/inventory"
	"github.com/tierfs/tierfs/internal/source"
)

// broker returns what the lost broker said of itself. The owner object has none of it once a restore has claimed the volume.
func (r *run) broker(c *inventory.Contents) string {
	return cmp.Or(c.Owner.Broker, r.journal.Broker, strings.Join(strings.Fields(string(c.Files[metaFile])), " "))
}

// found returns what this run and earlier ones have to say of the store's contents.
func (r *run) found(c *inventory.Contents) []string {
	all := slices.Concat(r.journal.Found, c.Notes)
	slices.Sort(all)
	return slices.Compact(all)
}

// keepPlan adds what this run has found to the journal, before any of it is planted.
func (r *run) keepPlan(c *inventory.Contents) error {
	planned := map[string]source.Planned{}
	for at := range r.planted {
		planned[at] = r.journal.Planned[at]
	}
	for _, p := range c.Partitions {
		one := source.Planned{Segments: int64(len(p.Records))}
		for _, rec := range p.Records {
			one.Bytes += rec.Size
		}
		planned[p.Path] = one
	}
	r.journal = source.Journal{Older: r.Older, Partial: r.journal.Partial || c.Partial, Broker: c.Owner.Broker, Planned: planned, Found: r.found(c)}
	return source.WriteJournal(r.staging, r.journal)
}

// keepResult adds the result to the journal, when all that was planned is planted.
func (r *run) keepResult() error {
	for _, p := range r.journal.Planned {
		r.result.Partitions++
		r.result.Segments += p.Segments
		r.result.Bytes += p.Bytes
	}
	r.journal.Result = r.result
	return source.WriteJournal(r.staging, r.journal)
}
