package main

import (
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/schollz/progressbar/v3"
)

// withoutProgress removes the progress lines, which a command prints if the machine is slow.
func withoutProgress(stderr string) string {
	return regexp.MustCompile(`(?m)^`+progressPrefix+`.*\n`).ReplaceAllString(stderr, "")
}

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
			bar := (&program{stderr: &out}).progress("copying", c.options...)
			showProgress(bar, 1, 1) // the total can grow after it was reached
			for done := range c.steps {
				time.Sleep(time.Second)
				showProgress(bar, (done+1)*c.unit, c.steps*c.unit)
			}
			if !regexp.MustCompile(`^` + c.want + `$`).MatchString(out.String()) {
				t.Errorf("%s: got %q, want %q", name, &out, c.want)
			}
		})
	}
}
