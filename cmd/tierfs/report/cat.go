package report

import (
	"fmt"
	"io"
	"time"

	"github.com/tierfs/tierfs/internal/cat"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/human"
)

// Cat prints the messages of `tierfs cat`.
type Cat struct {
	Stderr  io.Writer
	Warning func(text string)
}

// Warn prints a warning.
func (c Cat) Warn(text string) { c.Warning(text) }

// Point names the recovery point whose logs are printed.
func (c Cat) Point(at time.Time) {
	fmt.Fprintf(c.Stderr, "the logs are those of the recovery point of %s\n", SavedAt(at))
}

// Waiting says why no record is printed yet.
func (c Cat) Waiting(partitions int) {
	fmt.Fprintf(c.Stderr, "waiting until the backup of %s has reached --until\n", human.Quantity(int64(partitions), "partition"))
}

// Ends says where the store's records end.
func (c Cat) Ends(topic string, r *cat.Report) {
	if !r.Deleted.IsZero() {
		fmt.Fprintf(c.Stderr, "%s: the topic was deleted at %s\n", topic, human.Minute(r.Deleted))
	}
	if r.Predecessors != "" {
		fmt.Fprintf(c.Stderr, "%s: this is the existing topic; for a deleted one of that name, use %s\n", topic, r.Predecessors)
	}
	for _, one := range r.Partitions {
		if one.Stored {
			fmt.Fprintf(c.Stderr, "%s: the store ends before offset %d%s\n", one.Name, one.End,
				human.When(one.Watermark > one.End, fmt.Sprintf("; the broker had reached offset %d", one.Watermark)))
		}
		if one.Open != nil {
			fmt.Fprintf(c.Stderr, "%s: stopped at offset %d, in a transaction that is open where the store ends; --isolation read_uncommitted reads the rest\n", one.Name, *one.Open)
		}
	}
}

// Problems prints the partitions that failed, and the findings as warnings.
func (c Cat) Problems(r *cat.Report) {
	printed := map[string]bool{}
	report := func(findings []catalog.Finding) {
		for _, f := range findings {
			if !printed[f.Text] {
				c.Warn(f.String())
			}
			printed[f.Text] = printed[f.Text] || f.Partition == ""
		}
	}
	report(r.Findings)
	for _, one := range r.Partitions {
		report(one.Findings)
		if one.Err != nil {
			fmt.Fprintf(c.Stderr, "tierfs: %s: %s\n", one.Name, human.OneLine(one.Err))
		}
		if u := one.Undecoded; u.Records > 0 {
			fmt.Fprintf(c.Stderr, "tierfs: %s: %s could not be decoded, so the output has base64 instead; the first is at offset %d: %s\n",
				one.Name, human.Quantity(u.Records, "record"), u.Offset, human.OneLine(u.Reason))
		}
	}
}
