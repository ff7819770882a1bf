package handle

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// Handles that are empty, truncated or too long are neither parsed nor encoded.
func TestEncodingRejects(t *testing.T) {
	for name, b := range map[string]string{
		"empty":          "",
		"no length":      "\x01\x00\x00\x00",
		"no bytes":       "\x01\x00\x00\x00\x00",
		"truncated":      "\x01\x00\x00\x00\x02a",
		"bytes behind":   "\x01\x00\x00\x00\x01ab",
		"over the limit": "\x01\x00\x00\x00\x81" + strings.Repeat("x", maxBytes+1),
	} {
		t.Run("parse "+name, func(t *testing.T) {
			if h, err := Parse([]byte(b)); !errors.Is(err, ErrInvalid) || !h.IsZero() {
				t.Errorf("Parse = %v, %v", h, err)
			}
		})
	}
	for name, h := range map[string]Handle{
		"zero":     {},
		"too long": {Type: 1, Bytes: strings.Repeat("x", maxBytes+1)},
	} {
		t.Run("append "+name, func(t *testing.T) {
			if b, err := h.AppendBinary([]byte("before")); !errors.Is(err, ErrInvalid) || string(b) != "before" {
				t.Errorf("AppendBinary = %q, %v", b, err)
			}
		})
	}
}

// FuzzParse checks that an accepted handle has exactly one encoding, and that the kernel safely
// rejects or resolves it.
func FuzzParse(f *testing.F) {
	f.Add([]byte("\x01\x00\x00\x00\x08\x0c\x00\x00\x00\xb7\x1e\x9a\x40"))
	f.Add([]byte("\xfe\xff\xff\xff\x01a"))
	f.Add([]byte{})
	fd, err := unix.Open(f.TempDir(), unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { unix.Close(fd) })
	f.Fuzz(func(t *testing.T, data []byte) {
		h, err := Parse(data)
		if err != nil {
			return
		}
		again, err := h.AppendBinary(nil)
		if err != nil || !bytes.Equal(again, data) {
			t.Errorf("accepted %q, which is written as %q, %v", data, again, err)
		}
		if opened, err := h.Open(fd, unix.O_PATH); err == nil {
			unix.Close(opened)
		}
	})
}
