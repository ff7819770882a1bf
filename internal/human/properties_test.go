package human

import (
	"maps"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/tierfs/tierfs/internal/testutil/texttest"
)

func TestParseProperties(t *testing.T) {
	defer goleak.VerifyNone(t)

	for file, want := range map[string]map[string]string{
		"a=1\nb:2\nc 3\n d = 4 \ne\tf\ng":    {"a": "1", "b": "2", "c": "3", "d": "4 ", "e": "f", "g": ""},
		"# a=1 \\\nb=2\n  ! c=3\nd=# 4":      {"b": "2", "d": "# 4"},
		"a=1 \\\r\n   2\\\r\n#3\r\nb=4\rc=5": {"a": "1 2#3", "b": "4", "c": "5"},
		"a=1\\\\\nb=2\\\n\nc=3\\":            {"a": `1\`, "b": "2", "c": "3"},
		"a=1\na==2":                          {"a": "=2"},
		`a\=b\ c=\t1\n\q\u00e4$x`:            {"a=b c": "\t1\nqä$x"},
		"a=${a}\nb=${HOME}${":                {"a": "${a}", "b": "${HOME}${"},
		"a=\xe4\nb=\xc3\xa4":                 {"a": "ä", "b": "Ã¤"},
		"a=AA\\\n  ==\n =x\nb=1":             {"a": "AA==", "=x": "", "b": "1"}, // Java has an empty key for x
	} {
		if got, err := ParseProperties(DecodeLatin1([]byte(file))); err != nil || !maps.Equal(got, want) {
			t.Errorf("%q: got %q and %v, want %q", file, got, err, want)
		}
	}

	for name, file := range texttest.Variants("a=1 \\\n  2\n") {
		if got, err := ParseProperties(DecodeLatin1(file)); err != nil || !maps.Equal(got, map[string]string{"a": "1 2"}) {
			t.Errorf("%s: got %q and %v", name, got, err)
		}
	}

	if _, err := ParseProperties(`password=\uhunter2`); err == nil || strings.Contains(err.Error(), "hunter") {
		t.Errorf("a malformed escape: %v", err)
	}
}
