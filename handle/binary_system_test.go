//go:build system

package handle

import (
	"strings"
	"testing"
)

// The text and the bytes of a handle keep their format, and a parsed handle opens its
// file.
func TestEncoding(t *testing.T) {
	long := strings.Repeat("\xff", maxBytes)
	for _, tc := range []struct {
		name   string
		h      Handle
		text   string
		binary string
	}{
		{"ext4", Handle{1, "\x0c\x00\x00\x00\xb7\x1e\x9a\x40"}, "1:0c000000b71e9a40", "\x01\x00\x00\x00\x08\x0c\x00\x00\x00\xb7\x1e\x9a\x40"},
		{"one byte", Handle{0x81, "\x00"}, "129:00", "\x81\x00\x00\x00\x01\x00"},
		{"negative type", Handle{-2, "a"}, "-2:61", "\xfe\xff\xff\xff\x01a"},
		{"longest", Handle{1, long}, "1:" + strings.Repeat("ff", maxBytes), "\x01\x00\x00\x00\x80" + long},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if got := tc.h.String(); got != tc.text {
				t.Errorf("String = %q, want %q", got, tc.text)
			}
			b, err := tc.h.AppendBinary([]byte("before"))
			if err != nil || string(b) != "before"+tc.binary {
				t.Errorf("AppendBinary = %q, %v", b, err)
			}
			if got, err := Parse([]byte(tc.binary)); err != nil || got != tc.h {
				t.Errorf("Parse = %v, %v", got, err)
			}
		})
	}
	t.Run("of a file", func(t *testing.T) {
		d := newDir(t)
		d.write("f", "the bytes")
		b, err := d.at("f").AppendBinary(nil)
		d.do(err)
		h, err := Parse(b)
		d.do(err)
		if got := d.read(h); got != "the bytes" {
			t.Errorf("read %q", got)
		}
	})
}
