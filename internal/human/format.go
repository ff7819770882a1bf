package human

import (
	"fmt"
	"math"
	"strings"
	"time"
	"unicode"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"
)

// Size formats a number of bytes with a binary unit. A negative number is shown as zero.
func Size(n int64) string { return humanize.IBytes(uint64(max(n, 0))) }

// Quantity formats a count with thousands separators, and the noun in the matching number.
func Quantity(n int64, noun string) string {
	return humanize.Comma(n) + " " + english.PluralWord(int(n), noun, "")
}

// Percent formats a part of a positive whole in whole percent. Only the whole is shown as 100 %.
func Percent(part, whole float64) string {
	percent := math.Round(100 * part / whole)
	if part < whole {
		percent = min(percent, 99)
	}
	return fmt.Sprintf("%.0f %%", percent)
}

// Segments formats a number of segments and their total size.
func Segments(n, bytes int64) string {
	return english.Plural(int(n), "segment", "") + ", " + Size(bytes)
}

// Time formats a time in UTC as one word, which every flag that takes a time accepts.
func Time(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// Minute is like Time without the seconds, for tables. It returns "-" for the zero time.
func Minute(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.UTC().Format("2006-01-02T15:04Z")
}

// WithAdvice appends advice in parentheses to a problem, unless the advice is empty.
func WithAdvice(problem, advice string) string {
	if advice == "" {
		return problem
	}
	return problem + " (" + advice + ")"
}

// OneLine formats an error as a single line, without control characters and the credentials of URLs.
func OneLine(err error) string {
	lines := strings.FieldsFunc(err.Error(), func(r rune) bool { return r == '\n' || r == '\r' })
	return WithoutControls(Redact(strings.Join(lines, "; ")))
}

// barWidth is the length of the longest bar, in characters.
const barWidth = 20

// Bar returns the bar for a value that is share (0 to 1) of the largest value. It is never empty.
func Bar(share float64) string {
	if n := int(math.Round(share * barWidth)); n > 0 {
		return strings.Repeat("█", n)
	}
	return "▏"
}

// WithoutControls replaces invalid UTF-8, and the control characters other than line feeds and tabs.
// A terminal would execute them, and a text may quote the store or a client.
func WithoutControls(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) && r != '\n' && r != '\t' {
			return unicode.ReplacementChar
		}
		return r
	}, s)
}

// When returns text if the condition is true, and "" otherwise.
func When(condition bool, text string) string {
	if condition {
		return text
	}
	return ""
}

// ErrorText returns the message of an error, or "" for nil.
func ErrorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
