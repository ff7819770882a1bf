package config

import (
	"strings"
	"testing"
)

func TestSuggestPattern(t *testing.T) {
	topics := []string{"Clicks", "orders", "payments", "payments-eu"}
	for pattern, want := range map[string]string{
		"paymnets":       `did you mean "payments"?`,
		"paymnets*":      `did you mean "payments*"?`,
		"CLICKS":         `did you mean "Clicks"?`,
		"orders-*":       `did you mean "orders*"?`,
		"orders-0":       `did you mean "orders"?`,
		"orders.*":       `wildcards: did you mean "orders*"?`,
		"^orders.*$":     `wildcards: did you mean "orders*"?`,
		`^audit\.log$`:   `wildcards: did you mean "audit.log"?`,
		"a|b":            `each of ["a" "b"]`,
		"^(a|b.+)$":      `each of ["a" "b?*"]`,
		"a, b":           `each of ["a" "b"]`,
		"orders-[0-9]+":  "are wildcards",
		"metrics.*":      "",
		"something-else": "",
	} {
		if got := SuggestPattern(pattern, topics); !strings.HasSuffix(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: %q, want %q at its end", pattern, got, want)
		}
	}
}

func FuzzSuggestPattern(f *testing.F) {
	for _, pattern := range []string{"", "(", "()", "^$", "|", "*", "^(a|b)$"} {
		f.Add(pattern, "a")
	}
	f.Fuzz(func(_ *testing.T, pattern, topic string) { SuggestPattern(pattern, []string{topic}) })
}
