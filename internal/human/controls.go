package human

import (
	"strings"
	"unicode"
)

// WithoutControls replaces invalid UTF-8, and the control characters other than line feeds and tabs.
// A terminal would execute them, and a text may quote the store or a client.
func WithoutControls(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) && r != '\n' && r != '\t' {
			return unicode.ReplacementChar
		}
		return r
	}, s)
}
