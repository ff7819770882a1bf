package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
)

// table writes the rows as Markdown: the absolute figures, their ratio, and which direction is
// better.
func table(w io.Writer, rows []row) error {
	var out strings.Builder
	out.WriteString("| Measurement | Result | Baseline | Ratio | Better | Target |\n|---|---|---|---|---|---|\n")
	for _, r := range rows {
		baseline, ratio := "", ""
		if r.right != "" {
			baseline = figure(r.rights, r.unit)
			ratio = fmt.Sprintf("%.2f", r.ratio())
		}
		fmt.Fprintf(&out, "| %s | %s | %s | %s | %s | %s |\n",
			r.title(), figure(r.lefts, r.unit), baseline, ratio, r.better(), cmp.Or(r.goal, "-"))
	}
	_, err := io.WriteString(w, out.String())
	return err
}

// title names the measurement and the two sides that it compares.
func (r row) title() string {
	if r.right == "" {
		return r.what
	}
	return fmt.Sprintf("%s: %s vs. %s", r.what, r.left, r.right)
}

// better returns the direction in which the figures improve. Rates are better when they are higher;
// all other units are times, sizes or request counts.
func (r row) better() string {
	if strings.HasSuffix(r.unit, "/s") {
		return "higher"
	}
	return "lower"
}

// figure formats the median of the rounds, and their range if there are several.
func figure(rounds []float64, unit string) string {
	text := number(median(rounds)) + " " + unit
	if len(rounds) > 1 {
		text += fmt.Sprintf(" (%s–%s)", number(slices.Min(rounds)), number(slices.Max(rounds)))
	}
	return text
}

func number(v float64) string {
	switch {
	case v >= 100:
		return fmt.Sprintf("%.0f", v)
	case v >= 1:
		return fmt.Sprintf("%.1f", v)
	}
	return fmt.Sprintf("%.3f", v)
}
