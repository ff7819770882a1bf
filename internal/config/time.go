package config

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file parses the values of flags that take a time, in the forms that
// docs/reference/commands.md shows. It never guesses: a text with several meanings is an error that
// lists them.

// ErrAmbiguousTime means that a text can denote several times.
var ErrAmbiguousTime = errors.New("is ambiguous")

// ParseTime returns the time that text denotes. The location of now is the machine's time zone. A date
// without a time of day means midnight in dateZone.
func ParseTime(text string, now time.Time, dateZone *time.Location) (time.Time, error) {
	plain := strings.Join(strings.Fields(text), " ")
	if t, ok := sinceEpoch(plain); ok {
		return t.UTC(), nil
	}
	if err := refuseBareNumber(plain); err != nil {
		return time.Time{}, fmt.Errorf("%q %w", text, err)
	}
	if t, ok := relative(plain, now); ok {
		return t.UTC(), nil
	}
	candidates, err := calendar(plain, now, dateZone)
	if err != nil {
		return time.Time{}, fmt.Errorf("%q %w", text, err)
	}
	slices.SortStableFunc(candidates, time.Time.Compare)
	candidates = slices.CompactFunc(candidates, time.Time.Equal)
	switch len(candidates) {
	case 0:
		const examples = "a time (2026-03-01T08:00:00Z), a date (2026-03-01) or a duration (6h)"
		return time.Time{}, fmt.Errorf("%q is not %s", text, examples)
	case 1:
		return candidates[0].UTC(), nil
	}
	var spellings []string
	for _, t := range candidates {
		spellings = append(spellings, t.Format(time.RFC3339Nano))
	}
	return time.Time{}, fmt.Errorf("%q %w; write %s", text, ErrAmbiguousTime, strings.Join(spellings, " or "))
}

// compactDate matches a number that is probably a date, with or without a time of day.
var compactDate = regexp.MustCompile(`^20\d\d[01]\d[0-3]\d`)

// refuseBareNumber returns an error with both meanings of a number without a unit, and nil for any
// other text. Kafka's settings take a duration in milliseconds, and its tools a timestamp, where 0
// is the beginning of a log. An operator rarely means either, unless the number is 0.
func refuseBareNumber(text string) error {
	n, err := strconv.ParseUint(text, 10, 43) // a duration has at most 43 bits of milliseconds
	if err != nil || compactDate.MatchString(text) {
		return nil
	}

	timestamp := time.UnixMilli(int64(n)).UTC().Format(time.RFC3339Nano)
	if n == 0 {
		return fmt.Errorf("%w; write now or %s", ErrAmbiguousTime, timestamp)
	}
	return fmt.Errorf("%w: in Kafka it means either %d ms before now or %s; add a unit, such as 2h or 2d",
		ErrAmbiguousTime, n, timestamp)
}

// relative parses "now", and a duration before now such as "6h", "PT6H" or "10m ago".
func relative(text string, now time.Time) (time.Time, bool) {
	if strings.EqualFold(text, "now") {
		return now, true
	}
	d, err := ParseDuration(strings.TrimSuffix(text, " ago"))
	if err != nil || d < 0 || d == Unlimited {
		return time.Time{}, false
	}
	return now.Add(-d.Std()), true
}

// epochNumber matches seconds, milliseconds, microseconds or nanoseconds since 1970. The number of
// digits shows the unit.
var epochNumber = regexp.MustCompile(`^@?(\d{10})((?:\d{3}){0,3})$`)

func sinceEpoch(text string) (time.Time, bool) {
	m := epochNumber.FindStringSubmatch(text)
	if m == nil {
		return time.Time{}, false
	}
	if _, err := time.Parse("2006010215", text); err == nil && text[0] == '2' {
		return time.Time{}, false // 2026030108 is rather an hour of 2026 than a second of 2034
	}
	seconds, _ := strconv.ParseInt(m[1], 10, 64)
	fraction := m[2] + "000000000"
	nanoseconds, _ := strconv.ParseInt(fraction[:9], 10, 64)
	return time.Unix(seconds, nanoseconds), true
}
