package config

import "strings"

// Error describes an invalid setting.
type Error struct {
	Where   string // file and line, variable or flag; "" for a default
	Key     string // "cache.chunk_size"; "" when the file is not TOML
	Value   string // as written; "***" for a secret
	Problem string // "is not a multiple of 4096"
	Remedy  string // how to fix the setting
}

// Error returns one line with the origin, key, value, problem and fix.
func (e *Error) Error() string {
	var b strings.Builder
	if e.Where != "" {
		b.WriteString(e.Where + ": ")
	}
	if e.Key != "" {
		b.WriteString(e.Key + " ")
	}
	if e.Value != "" {
		b.WriteString("= " + e.Value + " ")
	}
	b.WriteString(e.Problem)
	if e.Remedy != "" {
		b.WriteString(": " + e.Remedy)
	}
	return strings.ReplaceAll(b.String(), "\n", " ")
}
