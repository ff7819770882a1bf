package human

import (
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/texttest"
)

func TestDecode(t *testing.T) {
	const want = "key = \"é 🔑\"\n\n# end\n"
	for name, file := range texttest.Variants(want) {
		if got := Decode(file); got != want {
			t.Errorf("%s: got %q", name, got)
		}
	}
	for file, want := range map[string]string{
		"":                           "",
		"\ufeffa\r\n\ufeffb\r\n":     "a\nb\n", // two files that were concatenated
		"m\xfcller":                  "m\xfcller",
		"\x00\x00\x00\x01 is binary": "\x00\x00\x00\x01 is binary",
	} {
		if got := Decode([]byte(file)); got != want {
			t.Errorf("%q: got %q, want %q", file, got, want)
		}
	}
}
