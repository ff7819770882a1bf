package config

import (
	"math"
	"testing"
	"time"
)

// Durations are read with units and special words, and any other spelling is an error.
func TestParseDuration(t *testing.T) {
	good := map[string]time.Duration{
		"300 ms":     300 * time.Millisecond,
		"5 s":        5 * time.Second,
		"5s":         5 * time.Second,
		" 10 m ":     10 * time.Minute,
		"6 h":        6 * time.Hour,
		"1 d":        24 * time.Hour,
		"1 h 30 m":   90 * time.Minute,
		"1h30m":      90 * time.Minute,
		"1.5 s":      1500 * time.Millisecond,
		"7 µs":       7 * time.Microsecond,
		"0":          0,
		"0 s":        0,
		"unlimited":  math.MaxInt64,
		"auto":       -1,
		"block":      -2,
		"106000 d":   106000 * 24 * time.Hour,
		"0.5 d 2 ns": 12*time.Hour + 2,
	}
	for s, want := range good {
		t.Run(s, func(t *testing.T) {
			d, err := ParseDuration(s)
			if err != nil || d.Std() != want {
				t.Errorf("got %v, %v, want %v", d.Std(), err, want)
			}
		})
	}
	for _, s := range []string{
		"", "5", "5 fortnights", "5M", "P1M", "P1W", "P", "PT", "-5 s", "s", "1.2.3 s", ". d", "never", "5 s.", "1 h 1 d",
		"107000 d", "106751 d 24 h", "99999999999999999999s", "5 mins", "1 5 s", "1 m s", "6 hours", "1_000 ms", "1,5 d",
	} {
		if d, err := ParseDuration(s); err == nil {
			t.Errorf("%q: got %v, want an error", s, d)
		}
	}
}

// Durations are written in their largest units, and special values as words.
func TestDurationString(t *testing.T) {
	for d, want := range map[Duration]string{
		0:                                "0 s",
		Duration(300 * time.Millisecond): "300 ms",
		Duration(24 * time.Hour):         "1 d",
		Duration(90 * time.Second):       "1 m 30 s",
		Unlimited:                        "unlimited",
		Auto:                             "auto",
		Block:                            "block",
	} {
		if s := d.String(); s != want {
			t.Errorf("%d is written %q, want %q", d, s, want)
		}
	}
}

// Sizes are read with binary and decimal units; bits, rates, negative and overflowing
// ones are refused.
func TestParseBytes(t *testing.T) {
	good := map[string]Bytes{
		"4 GiB":     4 * GiB,
		"8MiB":      8 * MiB,
		"1.5 MiB":   MiB + MiB/2,
		"64 kB":     64000,
		"50 GB":     50e9,
		"0":         0,
		"4096":      4096,
		"512 B":     512,
		"unlimited": UnlimitedBytes,
	}
	for s, want := range good {
		t.Run(s, func(t *testing.T) {
			b, err := ParseBytes(s)
			if err != nil || b != want {
				t.Errorf("got %d, %v, want %d", b, err, want)
			}
		})
	}
	for _, s := range []string{
		"", "GiB", "4 Gb", "4 Gib/s", "-1 MiB", "4 XiB", "8192 PiB", "1e3 MiB", "1,000 B",
		"1,5 GB", "1_000", "4 GiB 2 MiB", "lots", "auto",
	} {
		t.Run("bad "+s, func(t *testing.T) {
			if b, err := ParseBytes(s); err == nil {
				t.Errorf("got %d, want an error", b)
			}
		})
	}
}

// A rate is a size per second, with or without "/s"; a rate per hour is refused.
func TestParseRate(t *testing.T) {
	for s, want := range map[string]string{
		"100 MiB/s": "100 MiB/s", "100 MiB": "100 MiB/s", "unlimited": "unlimited", "1000000 B/s": "1 MB/s",
	} {
		r, err := ParseRate(s)
		if err != nil || r.String() != want {
			t.Errorf("%q: got %s, %v, want %s", s, r, err, want)
		}
	}
	if _, err := ParseRate("100 MiB/h"); err == nil {
		t.Error("an hourly rate was accepted")
	}
}

// A count is "auto" or a whole number that is not negative, and is written as it was
// read.
func TestParseCount(t *testing.T) {
	for s, want := range map[string]Count{"auto": CountAuto, "7": 7, "0": 0} {
		if c, err := ParseCount(s); err != nil || c != want || c.String() != s {
			t.Errorf("%q: got %v, %v", s, c, err)
		}
	}
	for _, s := range []string{"", "-1", "four", "4.5", "99999999999"} {
		if c, err := ParseCount(s); err == nil {
			t.Errorf("%q: got %v, want an error", s, c)
		}
	}
}

func FuzzParseDuration(f *testing.F) {
	for _, s := range []string{"300 ms", "1 d", "1 h 30 m", "unlimited", "0", "-5 s", "9e9 s", "1.5 s", "106751 d 23 h"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		d, err := ParseDuration(s)
		if err != nil {
			return
		}
		if d < 0 && d != Auto && d != Block {
			t.Fatalf("%q is negative: %d", s, d)
		}
		again, err := ParseDuration(d.String())
		if err != nil || again != d {
			t.Fatalf("%q is %d, written %q, read %d, %v", s, d, d, again, err)
		}
	})
}

func FuzzParseBytes(f *testing.F) {
	for _, s := range []string{"4 GiB", "1.5 MiB", "unlimited", "0", "-1 B", "8191 PiB", "4096"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		b, err := ParseBytes(s)
		if err != nil {
			return
		}
		if b < 0 {
			t.Fatalf("%q is negative: %d", s, b)
		}
		if again, err := ParseBytes(b.String()); err != nil || float64(again) != float64(b) {
			t.Fatalf("%q is %d, written %q, read %d, %v", s, b, b, again, err)
		}
	})
}

// A price is a finite number that is not negative, without a currency, and survives being
// written and read.
func TestParsePrice(t *testing.T) {
	for text, want := range map[string]Price{"0": 0, " 0.023 ": 0.023, "1_000": 1000, "5e-3": 0.005} {
		got, err := ParsePrice(text)
		if again, _ := ParsePrice(got.String()); got != want || err != nil || again != got {
			t.Errorf("%q is %v, %v, and %v when it is written and read again", text, got, err, again)
		}
	}
	for _, text := range []string{"", "-1", "0,023", "$0.02", "NaN", "inf", "free"} {
		if got, err := ParsePrice(text); err == nil {
			t.Errorf("%q is %v", text, got)
		}
	}
}
