package main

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

func printJSON(w io.Writer, v any) error {
	out := json.NewEncoder(w)
	out.SetIndent("", "  ")
	return out.Encode(v)
}

// warn prints a warning that does not change the exit status.
func (p *program) warn(message string) {
	fmt.Fprintln(p.stderr, "tierfs: warning: "+human.WithoutControls(p.advice.Complete(message)))
}

// printable quotes a text with control characters, which would break a table. The directory names
// of the generic layout can contain any.
func printable(text string) string {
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

func when(condition bool, text string) string {
	if condition {
		return text
	}
	return ""
}

func orElse(text, otherwise string) string {
	if text == "" {
		return otherwise
	}
	return text
}

func yes(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// isTerminal reports whether w is a terminal.
func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

func ago(t time.Time) string { return humanize.Time(t) }
