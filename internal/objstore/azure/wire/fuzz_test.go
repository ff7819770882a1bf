package wire

import (
	"maps"
	"strings"
	"testing"
)

// FuzzError checks that every error response becomes a single line.
func FuzzError(f *testing.F) {
	f.Add([]byte("\xef\xbb\xbf<?xml version=\"1.0\"?><Error><Code>C</Code><Message>first\nRequestId:1</Message></Error>"))
	f.Add([]byte("<Error><AuthenticationErrorDetail>Request date header too old: 'x'</AuthenticationErrorDetail></Error>"))
	f.Add([]byte("<html>"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if m, _ := ParseError(b); strings.Contains(m, "\n") {
			t.Errorf("%q", m)
		}
	})
}

// FuzzMetadata checks that metadata round-trips even if the service changes the case of the names,
// and that nothing else is mistaken for a checksum.
func FuzzMetadata(f *testing.F) {
	f.Add("start", "42", uint64(7), "0000000000000007")
	f.Add("9end", "", uint64(0), "x")
	f.Add("tierfscrc64nvme", "1", ^uint64(0), "-000000000000001")
	f.Fuzz(func(t *testing.T, key, value string, crc uint64, raw string) {
		if strings.Trim(key, "abcdefghijklmnopqrstuvwxyz0123456789") != "" || key == "" {
			return
		}
		want := map[string]string{key: value}
		stored := map[string]*string{}
		for k, v := range Metadata(want, crc) {
			stored[strings.ToUpper(k)] = v
		}
		got, sum, ok := ParseMetadata(stored)
		if !maps.Equal(got, want) || sum != crc || !ok {
			t.Errorf("%q came back as %q, %x as %x", want, got, crc, sum)
		}
		if _, sum, ok := ParseMetadata(map[string]*string{metadataCRC: &raw}); ok && *Metadata(nil, sum)[metadataCRC] != strings.ToLower(raw) {
			t.Errorf("%q was taken for %x", raw, sum)
		}
	})
}
