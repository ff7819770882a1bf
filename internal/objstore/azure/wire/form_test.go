package wire

import "testing"

// The service's documents begin with a byte order mark.
func TestParseError(t *testing.T) {
	for doc, want := range map[string]struct {
		message string
		late    bool
	}{
		"\xef\xbb\xbf<?xml version=\"1.0\"?><Error><Code>C</Code><Message>It is so.\nRequestId:1\nTime:2</Message></Error>":            {"It is so.", false},
		"<Error><Message> m </Message><AuthenticationErrorDetail>Request date header too old: 'x'</AuthenticationErrorDetail></Error>": {"m", true},
		"<Error><AuthenticationErrorDetail>The MAC is wrong</AuthenticationErrorDetail></Error>":                                       {"", false},
		"<html><Message>m</Message></html>": {"", false},
		"":                                  {"", false},
	} {
		if m, late := ParseError([]byte(doc)); m != want.message || late != want.late {
			t.Errorf("%q: %q, %v", doc, m, late)
		}
	}
}
