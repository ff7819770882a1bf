package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/admin"
)

func reloadCommand(p *program) *cobra.Command {
	var asJSON bool
	cmd := p.onMountPoint("reload [MOUNTPOINT]", "Reload the settings of a running mount",
		func(ctx context.Context, c *admin.Client) error {
			result, err := c.Reload(ctx)
			if err != nil {
				return err
			}
			for _, warning := range result.Warnings {
				p.warn(warning)
			}
			if asJSON {
				err = printJSON(p.stdout, result)
			} else {
				err = printReloaded(p.stdout, result)
			}
			if err == nil && (result.Failed != "" || result.KeyError != "") {
				return errFound
			}
			return err
		})
	cmd.Long = `Read the mount's settings file again, together with the flags and the environment that it started
with. The output says for each changed setting whether it applies now, after the next upgrade, or
after the next mount. If any setting is invalid, nothing changes. SIGHUP does the same, and logs
the result.

New credentials, certificates and proxies are tested first. If the store rejects them or is
unreachable, nothing changes.

The encryption identity and the store keys are read again. If the key is missing or wrong, the exit
status is 1, and the mount uploads and evicts nothing until that is fixed.`
	cmd.Example = `  # Apply changes to /etc/tierfs/tierfs.toml while the broker runs
  tierfs reload /var/lib/kafka`
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the result as JSON")
	return cmd
}

func printReloaded(w io.Writer, result admin.Reloaded) error {
	text := ""
	for _, of := range []struct {
		when string
		list []admin.ChangedSetting
	}{
		{"changed", result.Applied}, {"changes with the next `tierfs upgrade`", result.AtUpgrade}, {"changes with the next mount", result.AtMount},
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
