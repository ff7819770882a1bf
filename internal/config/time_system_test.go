//go:build system

package config

import (
	"os/exec"
	"strings"
	"testing"
	"time"
)

func TestOutputOfDate(t *testing.T) {
	formats := []string{"", "-u", "-R", "-Iminutes", "-Iseconds", "-Ins", "--rfc-3339=ns", "+%s", "+%s%3N"}
	for _, zone := range []string{"UTC0", "CET-1", "EST5", "<-03>3"} {
		for _, format := range formats {
			date := exec.Command("date", strings.Fields("-d @1772366400 "+format)...)
			date.Env = []string{"TZ=" + zone}
			out, err := date.Output()
			if err != nil {
				t.Fatal(err)
			}
			if got, err := ParseTime(string(out), noonInBerlin(t), time.UTC); err != nil || got.Unix() != 1772366400 {
				t.Errorf("%q: got %v, %v", out, got, err)
			}
		}
	}
}
