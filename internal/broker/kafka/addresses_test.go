package kafka

import (
	"slices"
	"testing"
)

func TestParseAddresses(t *testing.T) {
	for list, want := range map[string][]string{
		"a:9092":                   {"a:9092"},
		" a:1 , b:2,":              {"a:1", "b:2"},
		"SASL_SSL://a:1,[::1]:909": {"a:1", "[::1]:909"},
		"":                         nil,
		",":                        nil,
		"a":                        nil,
		":9092":                    nil,
		"a:kafka":                  nil,
		"a:70000":                  nil,
		"a:1 b:2":                  nil,
		"user@a:1":                 nil,
	} {
		got, err := ParseAddresses(list)
		if !slices.Equal(got, want) || (err != nil) != (want == nil) {
			t.Errorf("Parse(%q) = %q, %v; want %q", list, got, err, want)
		}
	}
}
