package main

import (
	"os/exec"
	"testing"
	"time"
)

// TestPackageVersion checks that dpkg takes each build for an upgrade of the build before it.
func TestPackageVersion(t *testing.T) {
	at := time.Date(2026, 12, 20, 13, 46, 40, 0, time.UTC)
	previous := "0~20261226000000.1cef9b6" // the package version of 0.2.0
	for _, c := range []struct {
		version string
		commit  time.Time
		want    string
	}{
		{"0.3.0-dev", at, "0.3.0~dev.20261220134640"},
		{"0.3.0-dev", at.Add(time.Second), "0.3.0~dev.20261220134641"},
		{"v0.3.0-rc1", at, "0.3.0~rc1.20261220134640"},
		{"0.3.0", at, "0.3.0"},
	} {
		got, err := packageVersion(c.version, c.commit)
		if err != nil || got != c.want {
			t.Errorf("%s: got %s, %v; want %s", c.version, got, err, c.want)
		}
		if err := exec.Command("dpkg", "--compare-versions", previous, "lt", got).Run(); err != nil {
			t.Errorf("%s does not sort before %s: %v", previous, got, err)
		}
		previous = got
	}
	if got, err := packageVersion("41a5817", at); err == nil {
		t.Errorf("a commit hash is accepted as version %s", got)
	}
}
