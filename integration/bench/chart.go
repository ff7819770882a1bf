package main

import (
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/tierfs/tierfs/internal/base/human"
)

// chart draws the medians of rows of two sides as bars, each row at its own scale.
func chart(w io.Writer, rows []row) error {
	var out strings.Builder
	for _, r := range rows {
		if r.right == "" {
			continue
		}
		width := max(utf8.RuneCountInString(r.left), utf8.RuneCountInString(r.right))
		left, right := median(r.lefts), median(r.rights)
		fmt.Fprintf(&out, "%s\n", r.what)
		for _, s := range []struct {
			name string
			v    float64
		}{{r.left, left}, {r.right, right}} {
			fmt.Fprintf(&out, "  %-*s %s %s %s\n", width, s.name, human.Bar(s.v/max(left, right)), number(s.v), r.unit)
		}
	}
	_, err := io.WriteString(w, out.String())
	return err
}
