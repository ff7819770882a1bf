package report

import (
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"github.com/tierfs/tierfs/cmd/tierfs/doctor"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/human"
)

// Diagnoses prints the findings of `tierfs doctor` with their fixes, and how many there are.
func Diagnoses(w io.Writer, found []doctor.Diagnosis) {
	out := textBlock{w: w}
	var errs, warnings int64
	for _, d := range found {
		switch {
		case d.NotChecked:
			out.line("", "not checked", d.Finding)
			continue
		case d.Fix == "":
			out.line("", "OK", d.Finding)
			continue
		case d.Warning:
			warnings++
			out.line("", "WARNING", d.Finding)
		default:
			errs++
			out.line("", "ERROR", d.Finding)
		}
		out.line("", "what to do", d.Fix)
	}
	fmt.Fprintf(w, "\nfound %s and %s\n", human.Quantity(errs, "error"), human.Quantity(warnings, "warning"))
}

// Probe prints the steps of `tierfs probe`, and the features of the store.
func Probe(w io.Writer, report storeconn.ProbeResult) error {
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintf(table, "store\t%s\n", report.Location)
	if report.Server != nil {
		fmt.Fprintf(table, "server\t%s\n", report.Server)
	}
	for _, s := range report.Steps {
		fmt.Fprintf(table, "%s\t%s\n", s.Name, s.Took.Round(10*time.Microsecond))
	}
	if report.Err == nil {
		f := report.Features
		fmt.Fprintf(table, "enforces checksums\t%s\nreturns checksums\t%s\nconditional writes\t%s\nobject metadata\t%s\n",
			yes(f.EnforcesChecksum), yes(f.ReturnsChecksum), yes(f.ConditionalPut), yes(f.Metadata))
	}
	for _, warning := range report.Warnings {
		fmt.Fprintf(table, "warning\t%s\n", warning)
	}
	for _, what := range report.NotChecked {
		fmt.Fprintf(table, "not checked\t%s\n", what)
	}
	return table.Flush()
}

func yes(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}
