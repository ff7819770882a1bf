package human

import "strings"

// ShellQuote quotes a path so that a shell reads it as one word.
func ShellQuote(path string) string {
	plain := func(r rune) bool {
		isLetter := (r >= 'a' && r <= 'z') || (r >= 'A' && r <= 'Z')
		isDigit := r >= '0' && r <= '9'
		return isLetter || isDigit || strings.ContainsRune("/._-+,:@%", r)
	}
	if path != "" && strings.TrimFunc(path, plain) == "" {
		return path
	}
	return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
}
