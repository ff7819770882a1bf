package report

import (
	"fmt"
	"io"
	"time"

	"github.com/tierfs/tierfs/cmd/tierfs/ctl"
	"github.com/tierfs/tierfs/internal/admin"
)

// Reloaded prints the changed settings, and when each takes effect.
func Reloaded(w io.Writer, result admin.Reloaded) error {
	text := ""
	for _, of := range []struct {
		when string
		list []admin.ChangedSetting
	}{
		{"changed", result.Applied},
		{"changes with `tierfs reload --restart`", result.AtUpgrade},
		{"changes with the next mount", result.AtMount},
	} {
		for _, s := range of.list {
			text += fmt.Sprintf("%s: %s\n", of.when, s)
		}
	}
	for _, line := range result.KeyChanges {
		text += "changed: " + line + "\n"
	}
	if result.Failed != "" {
		text += "not changed: " + result.Failed + "\n"
	}
	if result.KeyError != "" {
		text += "error: " + result.KeyError + "\n"
	}
	if text == "" {
		text = "reloaded the settings; nothing has changed\n"
	}
	_, err := io.WriteString(w, text)
	return err
}

// Upgraded prints the outcome of the upgrade of one mount.
func Upgraded(w io.Writer, u ctl.Upgraded) {
	if u.Skipped {
		fmt.Fprintf(w, "%s: skipped, because it runs a different binary, %s\n", u.Before.Mountpoint, u.Before.Binary)
		return
	}
	fmt.Fprintf(w, "%s: %s %s took over from %s %s after %s\n", u.After.Mountpoint, u.After.Binary, u.After.Version,
		u.Before.Binary, u.Before.Version, u.Took.Round(time.Millisecond))
}
