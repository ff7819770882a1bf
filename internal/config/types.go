package config

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// Duration is a length of time, written as one or more numbers with units: "300 ms", "1 day",
// "1 h 30 min". ISO 8601 is accepted too: "PT6H". Some settings allow the keywords "unlimited",
// "auto" and "block".
type Duration time.Duration

// The keywords. All except Unlimited are negative, which no parsed number can be.
const (
	Unlimited Duration = math.MaxInt64 // "unlimited", or -1: never
	Auto      Duration = -1            // "auto": the layout's default
	Block     Duration = -2            // "block": wait forever
)

var durationWords = map[string]Duration{"unlimited": Unlimited, "auto": Auto, "block": Block}

// durationUnits lists the units that String writes, largest first.
var durationUnits = []struct {
	name string
	unit time.Duration
}{
	{"d", 24 * time.Hour}, {"h", time.Hour}, {"m", time.Minute}, {"s", time.Second},
	{"ms", time.Millisecond}, {"µs", time.Microsecond}, {"ns", time.Nanosecond},
}

// ParseDuration parses a Duration. "0" needs no unit.
func ParseDuration(s string) (Duration, error) {
	text := strings.TrimSpace(s)
	if d, ok := durationWords[strings.ToLower(text)]; ok {
		return d, nil
	}
	switch {
	case text == "0":
		return 0, nil
	case text == unlimitedNumber:
		return Unlimited, nil
	case text == "":
		return 0, errors.New("is empty")
	}
	d, err := parseLength(text)
	return Duration(d), err
}

// String formats d so that ParseDuration returns the same value.
func (d Duration) String() string {
	for word, v := range durationWords {
		if d == v {
			return word
		}
	}
	if d == 0 {
		return "0 s"
	}
	var parts []string
	for _, u := range durationUnits {
		if n := time.Duration(d) / u.unit; n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n, u.name))
			d -= Duration(n * u.unit)
		}
	}
	return strings.Join(parts, " ")
}

// Std converts d to a time.Duration. Keywords keep the values of their constants.
func (d Duration) Std() time.Duration { return time.Duration(d) }

// Bytes is a size, written as a number and a unit: B, kB, MB, GB, TB, PB or k, M, G, T, P for
// powers of 1000, and KiB, MiB, GiB, TiB, PiB or Ki, Mi, Gi, Ti, Pi for powers of 1024. Some
// settings allow "unlimited" or -1.
type Bytes int64

// Common sizes.
const (
	KiB            Bytes = 1 << 10
	MiB            Bytes = 1 << 20
	GiB            Bytes = 1 << 30
	UnlimitedBytes Bytes = math.MaxInt64 // "unlimited"
)

// ParseBytes parses a size. A number without a unit means bytes.
func ParseBytes(s string) (Bytes, error) {
	text := strings.TrimSpace(s)
	if strings.EqualFold(text, "unlimited") || text == unlimitedNumber {
		return UnlimitedBytes, nil
	}
	n, err := parseSize(text)
	if err != nil {
		return 0, err
	}
	if n >= math.MaxInt64 {
		return 0, errors.New("is too large")
	}
	return Bytes(n), nil
}

// byteUnits lists the units that String writes, largest first.
var byteUnits = []struct {
	name string
	unit Bytes
}{
	{"PiB", 1 << 50}, {"PB", 1e15}, {"TiB", 1 << 40}, {"TB", 1e12}, {"GiB", GiB}, {"GB", 1e9},
	{"MiB", MiB}, {"MB", 1e6}, {"KiB", KiB}, {"kB", 1e3},
}

// String formats b exactly, in the largest unit that divides it.
func (b Bytes) String() string {
	if b == UnlimitedBytes {
		return "unlimited"
	}
	for _, u := range byteUnits {
		if b != 0 && b%u.unit == 0 {
			return fmt.Sprintf("%d %s", b/u.unit, u.name)
		}
	}
	return fmt.Sprintf("%d B", int64(b))
}

// Rate is a number of bytes per second, written as Bytes with an optional "/s", or as "unlimited".
type Rate int64

// UnlimitedRate means no limit.
const UnlimitedRate Rate = math.MaxInt64

// ParseRate parses a Rate.
func ParseRate(s string) (Rate, error) {
	s = strings.TrimSpace(s)
	if n := len(s) - len("/s"); n > 0 && strings.EqualFold(s[n:], "/s") {
		s = s[:n]
	}
	b, err := ParseBytes(s)
	return Rate(b), err
}

// String formats r so that ParseRate returns the same value.
func (r Rate) String() string {
	if r == UnlimitedRate {
		return "unlimited"
	}
	return Bytes(r).String() + "/s"
}

// AutoBytes is a size, written like [Bytes], or "auto".
type AutoBytes int64

// BytesAuto is "auto", which lets tierfs choose the size.
const BytesAuto AutoBytes = -1

func parseAutoBytes(s string) (AutoBytes, error) {
	if strings.EqualFold(strings.TrimSpace(s), "auto") {
		return BytesAuto, nil
	}
	n, err := ParseBytes(s)
	return AutoBytes(n), err
}

// String formats b as it is written in the settings.
func (b AutoBytes) String() string {
	if b == BytesAuto {
		return "auto"
	}
	return Bytes(b).String()
}

// Count is a whole number or "auto".
type Count int

// CountAuto is "auto", which selects the layout's default.
const CountAuto Count = -1

// ParseCount parses a Count.
func ParseCount(s string) (Count, error) {
	s = strings.TrimSpace(s)
	if strings.EqualFold(s, "auto") {
		return CountAuto, nil
	}
	n, err := strconv.ParseUint(s, 10, 31)
	if err != nil {
		return 0, errNoWholeNumber
	}
	return Count(n), nil
}

// String formats c so that ParseCount returns the same value.
func (c Count) String() string {
	if c == CountAuto {
		return "auto"
	}
	return strconv.Itoa(int(c))
}
