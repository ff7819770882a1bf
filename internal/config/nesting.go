package config

import "regexp"

// maxNesting limits the depth of a settings file's brackets and dotted keys. No setting is nearly that
// deep, and the TOML parser's time and memory grow with the square of the depth.
const maxNesting = 16

// stringOrComment matches the parts of a TOML document whose brackets and dots mean nothing.
var stringOrComment = regexp.MustCompile(`(?s)"""(?:\\.|[^\\])*?"{3,5}|'''.*?'{3,5}|"(?:\\.|[^"\\\n])*"|'[^'\n]*'|#[^\n]*`)

// nestsTooDeeply reports whether a TOML document exceeds maxNesting.
func nestsTooDeeply(document string) bool {
	brackets, dots := 0, 0
	for _, c := range stringOrComment.ReplaceAllString(document, "") {
		switch c {
		case '[', '{':
			brackets++
		case ']', '}':
			brackets--
		case '.':
			dots++
		case '\n', '=', ',':
			dots = 0
		}
		if max(brackets, dots) > maxNesting {
			return true
		}
	}
	return false
}
