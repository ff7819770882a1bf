package control

import (
	"testing"
	"time"
)

var now = time.Date(2026, 3, 2, 12, 0, 0, 0, time.FixedZone("", 3600))

func TestParseTime(t *testing.T) {
	for text, want := range map[string]string{
		"6h": "2026-03-02T05:00:00Z", "1 d": "2026-03-01T11:00:00Z", "2026-03-01": "2026-02-28T23:00:00Z", "2026-03-01T08:00:00Z": "2026-03-01T08:00:00Z",
		"2026-03-01T08:06Z": "2026-03-01T08:06:00Z", "2026-03-01T08:06+02:00": "2026-03-01T06:06:00Z",
		"": "", "6": "", "-6h": "", "-1": "", "auto": "", "unlimited": "", "2026-13-01": "",
	} {
		got, err := ParseTime(text, now)
		if (err != nil) != (want == "") || err == nil && got.UTC().Format(time.RFC3339) != want {
			t.Errorf("%q: got %v, %v, want %q", text, got, err, want)
		}
	}
}

func FuzzParseTime(f *testing.F) {
	f.Add("6h")
	f.Add("2026-03-01")
	f.Fuzz(func(t *testing.T, text string) {
		if got, err := ParseTime(text, now); err != nil && !got.IsZero() {
			t.Errorf("%q: %v with %v", text, got, err)
		}
	})
}
