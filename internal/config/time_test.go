package config

import (
	"errors"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/tierfs/tierfs/internal/human"
)

// noonInBerlin returns Monday, 2026-03-02T11:00:00Z.
func noonInBerlin(t testing.TB) time.Time {
	zone, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	return time.Date(2026, 3, 2, 12, 0, 0, 0, zone)
}

func TestTimeflagSpellings(t *testing.T) {
	now := noonInBerlin(t)
	at := time.Date(2026, 3, 1, 13, 0, 0, 0, now.Location())
	for want, spellings := range map[string][]string{
		"2026-03-01T12:00:00Z": {
			human.Time(at), human.Minute(at), "2026-03-01 12:00 UTC", "2026-03-01 13:00+01:00",
			"2026-03-01t12:00z", "2026-03-01T14:00+02:00", "2026-03-01T13:00:00.000+01", "2026-03-01 08:30-0330",
			"2026-03-01 11:30-00:30", "2026-03-01 07:00 America/New_York", "Sun Mar 1 13:00:00 CET 2026",
			"Sun Mar  1 01:00:00 PM CET 2026", "Sun 01 Mar 2026 07:00:00 AM EST", "Sun  1 Mar 12:00:00 GMT 2026",
			"Yesterday 12:00 UTC", "yesterday 1pm Europe/Paris",
			"1772366400", "@1772366400", " 1772366400000\r\n", "23h", "23 h ago", "PT23H",
		},
		"2026-03-01T12:00:00.123Z": {
			"2026-03-01T12:00:00.123Z", "2026-03-01 13:00:00,123 CET", "1772366400123000", "1772366400123000000",
		},
		"2026-03-02T11:00:00Z": {"now", "0s", "0 ago"},
		"2026-03-02T10:00:00Z": {"60m ago", "today 11:00 CET"},
		"2025-12-31T00:00:00Z": {"2025-12-31", "31/12/2025", "12/31/2025", "31 December 2025"},
	} {
		for _, text := range spellings {
			got, err := ParseTime(text, now, time.UTC)
			if err != nil || got.Format(time.RFC3339Nano) != want {
				t.Errorf("%q: got %v, %v; want %s", text, got, err, want)
			}
		}
	}
}

func TestMachineZone(t *testing.T) {
	for _, c := range []struct {
		zone       *time.Location
		text, want string
	}{
		{time.UTC, "2026-03-01T12:00:00.000", "2026-03-01T12:00:00Z"},
		{time.FixedZone("CST", 8*3600), "2026-03-01 12:00 CST", "2026-03-01T04:00:00Z"},
		{time.FixedZone("CET", 3600), "2026-03-01", "2026-02-28T23:00:00Z"},
	} {
		got, err := ParseTime(c.text, noonInBerlin(t).In(c.zone), c.zone)
		if err != nil || human.Time(got) != c.want {
			t.Errorf("%q in %s: got %v, %v; want %s", c.text, c.zone, got, err, c.want)
		}
	}
}

func TestAmbiguous(t *testing.T) {
	for text, want := range map[string]string{
		"2026-03-01 13:00:26":            "2026-03-01T13:00:26+01:00 or 2026-03-01T13:00:26Z",
		"01/02/2026":                     "2026-01-02T00:00:00Z or 2026-02-01T00:00:00Z",
		"2026-03-01 13:00 PST":           "2026-03-01T13:00:00+08:00 or 2026-03-01T13:00:00-08:00",
		"2025-10-26 02:30 Europe/Berlin": "2025-10-26T02:30:00+02:00 or 2025-10-26T02:30:00+01:00",
		"2025-03-30 02:30 Europe/Berlin": "2025-03-30T01:30:00+01:00 or 2025-03-30T03:30:00+02:00",
		"0":                              "now or 1970-01-01T00:00:00Z",
	} {
		_, err := ParseTime(text, noonInBerlin(t), time.UTC)
		if !errors.Is(err, ErrAmbiguousTime) || !strings.HasSuffix(err.Error(), "write "+want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}

// An operator who omits the unit means hours or days, so the advice must not be milliseconds.
func TestBareNumberAdvisesUnit(t *testing.T) {
	for text, meanings := range map[string]string{
		"2":        "2 ms before now or 1970-01-01T00:00:00.002Z",
		"86400000": "86400000 ms before now or 1970-01-02T00:00:00Z",
	} {
		want := `"` + text + `" is ambiguous: in Kafka it means either ` + meanings + "; add a unit, such as 2h or 2d"

		_, err := ParseTime(text, noonInBerlin(t), time.UTC)
		if !errors.Is(err, ErrAmbiguousTime) || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestInvalid(t *testing.T) {
	for _, text := range []string{
		"", "-2", "-6h", "-1", "auto", "unlimited", "ago", "1M ago", "2026-13-01", "2026-02-30", "20260301", "2026030108",
		"2026-03-01 25:00Z", "2026-03-01 12:00 XYZ", "2026-03-01 12:00+99", "2026-03-01 12:00Z 13:00Z", "Mon 1 Mar 2026",
		"yesterday", "23:50 UTC", "2026-03-01 13:00 UTC+1", "1.3.2026", "an hour ago", "1 year ago", "@1772366400.123",
	} {
		if got, err := ParseTime(text, noonInBerlin(t), time.UTC); err == nil || errors.Is(err, ErrAmbiguousTime) {
			t.Errorf("%q: got %v, %v", text, got, err)
		}
	}
}

// FuzzParse checks that Parse agrees with package time on RFC 3339.
func FuzzParse(f *testing.F) {
	now := noonInBerlin(f)
	for _, text := range []string{"6h ago", "2026-03-01T08:06:01.5-02:30", "Sun Mar 1 01:00:00 PM CET 2026"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, err := ParseTime(text, now, time.UTC)
		want, invalid := time.Parse(time.RFC3339, text)
		if invalid == nil && want.Format(time.RFC3339Nano) == text && !got.Equal(want) {
			t.Errorf("%q: got %v, %v", text, got, err)
		}
	})
}
