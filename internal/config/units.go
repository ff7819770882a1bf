package config

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
)

// unlimitedNumber is the value that Kafka's settings use for "unlimited".
const unlimitedNumber = "-1"

// syntaxError is an error about a value whose correct spelling is known.
type syntaxError struct{ problem, remedy string }

func (e *syntaxError) Error() string { return e.problem + ": " + e.remedy }

var (
	errNoDuration    = errors.New("is not a number with one of the units d, h, min, s or ms")
	errNoSize        = errors.New("is not a number with a unit such as kB, MiB or GiB")
	errNoWholeNumber = errors.New("is not a whole number")
	errNoBool        = errors.New("is neither true nor false")
	errTooLong       = errors.New("is too long")
)

var (
	// daysAndRest matches a duration, and separates its days, which package time does not know. It lists the
	// units, so that "1 5 s" and "5 mins" do not become "15s" and "5ms".
	daysAndRest = regexp.MustCompile(`^(?:([\d.]+) *(?:days|day|d) *)?((?:[\d.]+ *(?:h|min|m|s|ms|us|µs|μs|ns) *)*)$`)
	// isoDuration matches an ISO 8601 duration in days and smaller units, as Java writes it.
	isoDuration = regexp.MustCompile(`^P([\d.]+D)?(?:T((?:[\d.]+[HMS])+))?$`)
	// bits matches a size whose unit may mean either bits or bytes.
	bits = regexp.MustCompile(`[KMGTPE]b$`)
)

// parseLength parses a duration that consists of numbers and units.
func parseLength(text string) (time.Duration, error) {
	if iso := isoDuration.FindStringSubmatch(text); iso != nil {
		text = strings.ToLower(iso[1] + iso[2])
	}
	parts := daysAndRest.FindStringSubmatch(text)
	if parts == nil || text == "" {
		return 0, errNoDuration
	}

	hourPerDay, daysErr := time.ParseDuration("0" + parts[1] + "h")
	rest, restErr := time.ParseDuration("0s" + strings.NewReplacer(" ", "", "min", "m").Replace(parts[2]))
	switch {
	case daysErr != nil || restErr != nil || parts[1] == ".":
		return 0, errNoDuration
	case hourPerDay >= (Unlimited.Std()-rest)/24:
		return 0, errTooLong
	}
	return 24*hourPerDay + rest, nil
}

// parseSize parses a number of bytes with an optional unit. It refuses what package humanize would guess at.
func parseSize(text string) (uint64, error) {
	if strings.Contains(text, ",") { // humanize reads "1,5 GB" as 15 GB
		return 0, &syntaxError{"has a comma", "write a decimal point, and no thousands separator"}
	}
	if unit := bits.FindString(text); unit != "" {
		problem := fmt.Sprintf("has the unit %q, which may be bits", unit)
		return 0, &syntaxError{problem, fmt.Sprintf("write %q for bytes", strings.ToUpper(unit))}
	}
	n, err := humanize.ParseBytes(text)
	if err != nil {
		return 0, errNoSize
	}
	return n, nil
}
