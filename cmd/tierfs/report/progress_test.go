package report

import (
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/schollz/progressbar/v3"
)

func TestProgressInAPipe(t *testing.T) {
	for name, c := range map[string]struct {
		options     []progressbar.Option
		steps, unit int64
		want        string
	}{
		"quick":  {steps: 4, unit: 1},
		"bytes":  {steps: 12, unit: 1 << 20, want: `progress: copying \d+% \([\d.]+/12 MiB, .*/s\)\nprogress: copying \d+% .*\n`},
		"counts": {[]progressbar.Option{progressbar.OptionShowBytes(false)}, 8, 1, `progress: copying \d+% \(\d/8\)\n`},
	} {
		synctest.Test(t, func(t *testing.T) {
			var out strings.Builder
			bar := NewBar(&out, "copying", c.options...)
			ShowProgress(bar, 1, 1) // the total can grow after it was reached
			for done := range c.steps {
				time.Sleep(time.Second)
				ShowProgress(bar, (done+1)*c.unit, c.steps*c.unit)
			}
			if !regexp.MustCompile(`^` + c.want + `$`).MatchString(out.String()) {
				t.Errorf("%s: got %q, want %q", name, &out, c.want)
			}
		})
	}
}

// A countdown takes one line of a terminal, and few lines of a log.
func TestCountdown(t *testing.T) {
	const erase = "\r\x1b[K"
	for _, tc := range []struct {
		terminal      bool
		wait, stopped time.Duration
		want          string
	}{
		{true, 2 * time.Second, 2500 * time.Millisecond,
			erase + "waiting: about 2s left" + erase + "waiting: about 1s left" + erase + "the wait is nearly over" + erase},
		{false, 20 * time.Minute, 6 * time.Minute,
			ProgressPrefix + "waiting: about 20m0s left\n" + ProgressPrefix + "waiting: about 15m0s left\n"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var out strings.Builder
			stop := StartCountdown(&out, tc.terminal, time.Now().Add(tc.wait))
			time.Sleep(tc.stopped)
			stop()
			stop()
			if out.String() != tc.want {
				t.Errorf("got %q, want %q", &out, tc.want)
			}
		})
	}
}
