package report

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/dustin/go-humanize"
	"golang.org/x/term"

	"github.com/tierfs/tierfs/internal/human"
)

// JSON prints a value as indented JSON.
func JSON(w io.Writer, v any) error {
	out := json.NewEncoder(w)
	out.SetIndent("", "  ")
	return out.Encode(v)
}

// Printable quotes a text with control characters, which would break a table. The directory names
// of the generic layout can contain any.
func Printable(text string) string {
	if !strings.ContainsFunc(text, unicode.IsControl) {
		return text
	}
	return strconv.Quote(text)
}

func because(what, why string) string {
	if why == "" {
		return what
	}
	return what + ": " + why
}

// IsTerminal reports whether w is a terminal.
func IsTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

func ago(t time.Time) string { return humanize.Time(t) }

// PointTime formats the time of a recovery point. It rounds up, because --at selects the last point
// before its value.
func PointTime(t time.Time) string { return human.Time(t.Add(time.Second - 1)) }

func quantity(n int, noun string) string { return human.Quantity(int64(n), noun) }

// SavedAt formats the age and the time of a recovery point or a saved cluster state.
func SavedAt(t time.Time) string { return fmt.Sprintf("%s (%s)", ago(t), PointTime(t)) }

// sizeChange describes the difference between two sizes.
func sizeChange(before, after int64) string {
	return change(float64(before), float64(after), human.Size(max(before-after, after-before)))
}

// change describes the difference between two amounts.
func change(before, after float64, difference string) string {
	switch {
	case after == before:
		return "no change"
	case after > before:
		return difference + " more"
	}
	return fmt.Sprintf("saves %s (%s)", difference, human.Percent(before-after, before))
}
