package report

import (
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"
	"golang.org/x/term"

	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/metrics/status"
)

// Problems prints each problem with its fix, or that there are no problems. Long lines are
// wrapped only on a terminal.
func Problems(w io.Writer, s *status.Status, now time.Time) {
	out := newTextBlock(w)
	switch {
	case s.StaleSeconds > 0:
		out.line(yellow, "STALE", health.StaleText(s))
	case len(s.Problems) > 0:
	case s.Unread > 0:
		out.line(green, "STARTING", "reads work; tierfs is still scanning some directories, and the figures below do not include them yet")
	default:
		out.line(green, "OK", "nothing is wrong with "+s.Mountpoint)
	}
	for _, p := range s.Problems {
		colour := yellow
		if p.Severity == status.SeverityError {
			colour = red
		}
		out.line(colour, strings.ToUpper(string(p.Severity)), p.Problem+since(p.Since, now))
		out.line("", "what to do", p.Fix)
		if p.Detail != "" {
			out.line("", "details", p.Detail)
		}
	}
	fmt.Fprintln(w)
}

// since formats when a problem began and how long it has lasted. It returns "" for the zero time.
func since(t, now time.Time) string {
	if t.IsZero() {
		return ""
	}
	return fmt.Sprintf(" (since %s, for %s)", human.Time(t), duration(now.Sub(t)))
}

// duration formats a duration in whole days, hours, minutes or seconds.
func duration(d time.Duration) string {
	const day = 24 * time.Hour
	d = max(d, 0)
	switch {
	case d >= 2*day:
		return fmt.Sprintf("%d days", d/day)
	case d >= 2*time.Hour:
		return fmt.Sprintf("%d hours", d/time.Hour)
	case d >= 2*time.Minute:
		return fmt.Sprintf("%d minutes", d/time.Minute)
	}
	return english.Plural(int(d/time.Second), "second", "")
}

// ANSI escape sequences for colors.
const (
	red    = "\x1b[1;31m"
	yellow = "\x1b[1;33m"
	green  = "\x1b[1;32m"
	plain  = "\x1b[0m"
)

// textBlock prints lines with a heading each.
type textBlock struct {
	w      io.Writer
	width  int // in characters; 0 disables wrapping
	colour bool
}

const headingWidth = 12

func newTextBlock(w io.Writer) textBlock {
	b := textBlock{w: w}
	if f, ok := w.(*os.File); ok && IsTerminal(w) {
		b.colour = os.Getenv("NO_COLOR") == ""
		if width, _, err := term.GetSize(int(f.Fd())); err == nil && width >= 4*headingWidth {
			b.width = width
		}
	}
	return b
}

// line prints a text, which may quote the store, without its control characters.
func (b textBlock) line(colour, heading, message string) {
	head := fmt.Sprintf("%-*s", headingWidth, heading)
	if b.colour && colour != "" {
		head = colour + head + plain
	}
	for i, part := range WrapText(human.WithoutControls(message), b.width-headingWidth) {
		if i > 0 {
			head = strings.Repeat(" ", headingWidth)
		}
		fmt.Fprintln(b.w, head+part)
	}
}

// WrapText wraps a text between words into lines of at most width characters. If width is not
// positive, it returns the text as one line.
func WrapText(text string, width int) []string {
	if width <= 0 {
		return []string{text}
	}
	var lines []string
	line := ""
	for word := range strings.FieldsSeq(text) {
		if line != "" && len([]rune(line))+1+len([]rune(word)) > width {
			lines = append(lines, line)
			line = ""
		}
		if line != "" {
			line += " "
		}
		line += word
	}
	return append(lines, line)
}
