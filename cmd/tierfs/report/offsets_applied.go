package report

import (
	"fmt"
	"io"
	"time"

	"github.com/tierfs/tierfs/internal/recovery/attach"
)

// RestoredGroups prints the outcome of `tierfs offsets --apply`, and returns an error unless it is complete.
func RestoredGroups(w io.Writer, report *attach.Report) error {
	err := Attached(w, report)
	groups := 0
	for _, g := range report.Groups {
		if g.Problem == "" {
			groups++
		}
	}
	if groups > 0 {
		printRestoredGroups(w, groups, report.RecoveryPoint.Captured)
	}
	return err
}

func printRestoredGroups(w io.Writer, groups int, point time.Time) {
	fmt.Fprintf(w, "restored the offsets of %s from the recovery point of %s; consumers repeat what they processed after it\n",
		quantity(groups, "group"), SavedAt(point))
}
