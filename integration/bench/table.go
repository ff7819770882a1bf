package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

// table writes the rows as Markdown. It leaves out a description or a result that repeats the one
// above it.
func table(w io.Writer, rows []row) error {
	var out strings.Builder
	out.WriteString("| Measurement | Result | Baseline | Ratio (95% CI) | Control |\n|---|---|---|---|---|\n")
	var above []string
	for _, r := range rows {
		cells := r.cells()
		shown := slices.Clone(cells)
		for i := 0; above != nil && i < 2 && cells[i] == above[i]; i++ {
			shown[i] = ""
		}
		above = cells
		fmt.Fprintf(&out, "| %s |\n", strings.Join(shown, " | "))
	}
	_, err := io.WriteString(w, out.String())
	return err
}

// cells returns the text of each column.
func (r row) cells() []string {
	target := ""
	if r.goal != "" {
		target = "; target " + r.goal
	}
	if r.invalid != "" {
		return []string{r.what, r.left, r.right, "FAILED: " + r.invalid, ""}
	}
	if r.right == "" {
		result := r.figure(r.left, median(r.lefts))
		if len(r.lefts) > 1 {
			result += fmt.Sprintf(" (%s–%s)", number(slices.Min(r.lefts)), number(slices.Max(r.lefts)))
		}
		return []string{r.what, result + target, "", "", ""}
	}
	ratio, ok := confidence(ratios(r.lefts, r.rights))
	if !ok {
		left := median(r.lefts)
		right := median(r.rights)
		return []string{r.what, r.figure(r.left, left), r.figure(r.right, right), fmt.Sprintf("%.2f, no interval%s", left/right, target), "none"}
	}
	control := "none"
	if c, ok := confidence(r.control); ok {
		control = fmt.Sprintf("±%.0f%%", 100*(c.spread()-1))
	}
	return []string{
		r.what, r.figure(r.left, geometricMean(r.lefts)), r.figure(r.right, geometricMean(r.rights)),
		fmt.Sprintf("%.2f (%.2f–%.2f), %s%s", ratio.mean, ratio.low, ratio.high, r.verdict(ratio), target), control,
	}
}

// figure formats a value with its unit, after the name of its side if it has one.
func (r row) figure(name string, v float64) string {
	text := strings.TrimSpace(number(v) + " " + r.unit)
	if name == "" {
		return text
	}
	return name + ": " + text
}

// number formats a value with about three significant digits.
func number(v float64) string {
	switch {
	case v < 0:
		return "-" + number(-v)
	case v >= 99.95:
		return fmt.Sprintf("%.0f", v)
	case v >= 9.995:
		return fmt.Sprintf("%.1f", v)
	case v >= 0.1:
		return fmt.Sprintf("%.2f", v)
	}
	return fmt.Sprintf("%.3f", v)
}
