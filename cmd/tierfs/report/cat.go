package report

import (
	"fmt"
	"io"

	"github.com/tierfs/tierfs/internal/cat"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/human"
)

// CatEnds says where the store's records end.
func CatEnds(w io.Writer, topic string, r *cat.Report) {
	if !r.Deleted.IsZero() {
		fmt.Fprintf(w, "%s: the topic was deleted at %s\n", topic, human.Minute(r.Deleted))
	}
	if r.Predecessors != "" {
		fmt.Fprintf(w, "%s: this is the existing topic; for a deleted one of that name, use %s\n", topic, r.Predecessors)
	}
	for _, one := range r.Partitions {
		if one.Stored {
			fmt.Fprintf(w, "%s: the store ends before offset %d%s\n", one.Name, one.End,
				human.When(one.Watermark > one.End, fmt.Sprintf("; the broker had reached offset %d", one.Watermark)))
		}
		if one.Open != nil {
			fmt.Fprintf(w, "%s: stopped at offset %d, in a transaction that is open where the store ends; --isolation read_uncommitted reads the rest\n", one.Name, *one.Open)
		}
	}
}

// CatProblems prints the findings and the errors of the partitions.
// CatProblems prints the partitions that failed, and passes the findings to warn.
func CatProblems(w io.Writer, r *cat.Report, warn func(string)) {
	printed := map[string]bool{}
	report := func(findings []catalog.Finding) {
		for _, f := range findings {
			if !printed[f.Text] {
				warn(f.String())
			}
			printed[f.Text] = printed[f.Text] || f.Partition == ""
		}
	}
	report(r.Findings)
	for _, one := range r.Partitions {
		report(one.Findings)
		if one.Err != nil {
			fmt.Fprintf(w, "tierfs: %s: %s\n", one.Name, human.OneLine(one.Err))
		}
		if u := one.Undecoded; u.Records > 0 {
			fmt.Fprintf(w, "tierfs: %s: %s could not be decoded, so the output has base64 instead; the first is at offset %d: %s\n",
				one.Name, human.Quantity(u.Records, "record"), u.Offset, human.OneLine(u.Reason))
		}
	}
}
