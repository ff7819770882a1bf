package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"

	"github.com/tierfs/tierfs/cmd/tierfs/estimate"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/status"
)

// compression prints the rows about compression, if it is or was in use.
func (t statusTable) compression(s *status.Status) {
	c := s.Compression
	segments := s.Stored.SegmentBytes
	stored := s.Stored.Bytes
	enabled := c.Mode != "" && c.Mode != "off"
	if stored < segments || enabled {
		t.row("compression", "%s of segments stored as %s: %s; store.compression = %s", human.Size(segments), human.Size(stored), sizeChange(segments, stored), c.Mode)
	}
	if c.Skipped > 0 {
		t.row("not compressed", "%s since startup, last at %s: %s", human.Quantity(c.Skipped, "upload attempt"), human.Time(c.SkippedLast), c.SkippedWhy)
	}
}

// sizeChange describes the difference between two sizes.
func sizeChange(before, after int64) string {
	return change(float64(before), float64(after), human.Size(max(before-after, after-before)))
}

// printEstimatedCompression prints what compression would save, with the largest saving first.
func printEstimatedCompression(w io.Writer, r estimate.Result, c *config.Config) {
	all := r.Store.Compression
	if all.Samples == 0 {
		return
	}
	saved := func(t estimate.Topic) int64 { return t.Compression.UncompressedBytes - t.Compression.CompressedBytes }
	topics := slices.DeleteFunc(slices.Clone(r.Topics), func(t estimate.Topic) bool { return saved(t) <= 0 })
	samples := human.Quantity(int64(all.Samples), "segment")
	if len(topics) == 0 {
		fmt.Fprintf(w, "\nCompression would save nothing, according to samples of %s.\n", samples)
		return
	}
	slices.SortStableFunc(topics, func(a, b estimate.Topic) int { return cmp.Compare(saved(b), saved(a)) })
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "\nTOPIC\tCOMPRESSION\tUNCOMPRESSED\tCOMPRESSED\tDIFFERENCE")
	for _, t := range topics {
		before := t.Compression.UncompressedBytes
		after := t.Compression.CompressedBytes
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n",
			printable(t.Name), cmp.Or(c.Retention.For(t.Name).Compression, c.Store.Compression),
			human.Size(before), human.Size(after), sizeChange(before, after))
	}
	_ = table.Flush() // the caller's Flush reports the error
	fmt.Fprintf(w, "\nCompression: %s of %s in the store, according to samples of %s\n",
		sizeChange(all.UncompressedBytes, all.CompressedBytes), human.Size(all.UncompressedBytes), samples)
	if cost := r.Cost; cost != nil {
		fmt.Fprintf(w, "             monthly cost: %s\n", costChange(cost, cost.AfterUncompressed, cost.AfterCompressed))
	}
	if r.Store.Bytes > all.CompressedBytes {
		fmt.Fprintln(w, `             "Store" and "Cost" leave out the savings of topics with compression off; try --compression auto`)
	}
}
