package config

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// unlimitedNumber is the value that Kafka's settings use for "unlimited".
const unlimitedNumber = "-1"

// syntaxError is an error about a value whose correct spelling is known.
type syntaxError struct{ problem, remedy string }

func (e *syntaxError) Error() string { return e.problem + ": " + e.remedy }

var (
	errNoNumber      = errors.New("is not a number and a unit")
	errNoWholeNumber = errors.New("is not a whole number")
	errNoBool        = errors.New("is neither true nor false")
)

// timeUnits maps the lowercase names of time units to their lengths.
var timeUnits = func() map[string]time.Duration {
	names := make(map[string]time.Duration)
	for length, of := range map[time.Duration]string{
		7 * 24 * time.Hour: "w wk wks week weeks",
		24 * time.Hour:     "d day days",
		time.Hour:          "h hr hrs hour hours",
		time.Minute:        "m min mins minute minutes",
		time.Second:        "s sec secs second seconds",
		time.Millisecond:   "ms msec msecs milli millis millisecond milliseconds",
		time.Microsecond:   "µs us usec usecs microsecond microseconds",
		time.Nanosecond:    "ns nsec nsecs nanosecond nanoseconds",
	} {
		for name := range strings.FieldsSeq(of) {
			names[name] = length
		}
	}
	return names
}()

// unitLength returns the length of a time unit. A capital M is rejected, because it means a month
// in other programs.
func unitLength(name string) (time.Duration, error) {
	if name == "" {
		return 0, errors.New("has no unit")
	}
	if name == "M" {
		return 0, &syntaxError{`has the unit "M", which may be minutes or months`, `write "min" or days`}
	}
	// Greek mu and the micro sign look alike
	length, ok := timeUnits[strings.ToLower(strings.ReplaceAll(name, "μ", "µ"))]
	if !ok {
		return 0, fmt.Errorf("has the unknown unit %q", name)
	}
	return length, nil
}

func isLetter(r rune) bool {
	return (r >= 'a' && r <= 'z') || (r >= 'A' && r <= 'Z') || r == 'µ' || r == 'μ'
}

// sizeUnits maps lowercase size units to their spelling in package humanize.
var sizeUnits = map[string]string{
	"": "", "b": "B", "byte": "B", "bytes": "B",
	"k": "kB", "m": "MB", "g": "GB", "t": "TB", "p": "PB", "kb": "kB", "mb": "MB", "gb": "GB", "tb": "TB", "pb": "PB",
	"ki": "KiB", "mi": "MiB", "gi": "GiB", "ti": "TiB", "pi": "PiB", "kib": "KiB", "mib": "MiB", "gib": "GiB", "tib": "TiB", "pib": "PiB",
}

// bits matches units that may mean either bits or bytes.
var bits = regexp.MustCompile(`^[KMGTP]b$`)

func sizeUnit(name string) (string, error) {
	if bits.MatchString(name) {
		return "", &syntaxError{fmt.Sprintf("has the unit %q, which may be bits", name), fmt.Sprintf("write %q for bytes", name[:1]+"B")}
	}
	unit, ok := sizeUnits[strings.ToLower(name)]
	if !ok {
		return "", fmt.Errorf("has the unknown unit %q", name)
	}
	return unit, nil
}

// isoDuration matches an ISO 8601 duration without years and months, whose lengths vary.
var isoDuration = regexp.MustCompile(`^(?i:P(?:([\d.]+)W)?(?:([\d.]+)D)?(?:T(?:([\d.]+)H)?(?:([\d.]+)M)?(?:([\d.]+)S)?)?)$`)

// fromISO rewrites an ISO 8601 duration with the units of timeUnits.
func fromISO(s string) (string, error) {
	found := isoDuration.FindStringSubmatch(s)
	text := ""
	if found != nil {
		for i, unit := range []string{"w", "d", "h", "m", "s"} {
			if found[i+1] != "" {
				text += found[i+1] + unit + " "
			}
		}
	}
	if text == "" {
		return "", errNoNumber
	}
	return strings.TrimSpace(text), nil
}

var (
	underscore = regexp.MustCompile(`(\d)_(\d)`)
	comma      = regexp.MustCompile(`^([\d.,]*\d),(\d+)(.*)$`)
)

func withoutUnderscores(s string) string {
	// Replace twice, because matches overlap at a single digit between two underscores.
	return underscore.ReplaceAllString(underscore.ReplaceAllString(s, "$1$2"), "$1$2")
}

// plainNumbers removes underscores from the numbers in s, and replaces no-break spaces. A comma is
// an error, because it is a decimal point in some locales and a thousands separator in others.
func plainNumbers(s string) (string, error) {
	s = withoutUnderscores(strings.ReplaceAll(s, "\u00a0", " "))
	found := comma.FindStringSubmatch(s)
	switch {
	case found == nil:
		return s, nil
	case len(found[2]) == 3:
		whole := strings.NewReplacer(",", "", ".", "").Replace(found[1])
		return "", &syntaxError{
			"has a comma, which could be a thousands separator or a decimal point",
			fmt.Sprintf("write %q or %q", whole+found[2]+found[3], found[1]+"."+strings.TrimRight(found[2], "0")+found[3]),
		}
	}
	return "", &syntaxError{"has a comma", fmt.Sprintf("write %q", found[1]+"."+found[2]+found[3])}
}
