package main

import (
	"bytes"
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/cmd/tierfs/doctor"
	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/config"
)

func doctorCommand(p *program) *cobra.Command {
	var bundle string
	cmd := &cobra.Command{
		Use:   "doctor [DIR]",
		Short: "Check that this machine, a directory and a store are ready for a mount",
		Long: `Doctor checks what a mount needs: root, the kernel, FUSE, the open file limit, the settings, the
broker's data directory DIR, the store, and the connection to Kafka. It prints OK, WARNING or ERROR
for each, with the fix. For a mounted DIR it also prints the problems that "tierfs status" reports.
It compares a Kafka broker's limits with the segments that the retention leads to.

Doctor runs the mount's own checks, also while the broker is running, and changes nothing in DIR. It
tests the store as "tierfs probe" does, with a test object that it deletes again, and reads the
cluster's state from Kafka once. The exit status is 1 if there is an ERROR.`,
		Example: `  # Check everything before the first mount
  tierfs doctor /var/lib/kafka --store s3://my-bucket/kafka

  # Collect status, settings, metrics and logs for a bug report
  tierfs doctor --bundle help.tar.gz /var/lib/kafka`,
		Args: between(0, 1),
	}
	flags := addSettingFlags(cmd)
	hideUnusedFlags(cmd, "take-ownership")
	cmd.Flags().StringVar(&bundle, "bundle", "", "also write a support bundle, without credentials, to `FILE` (.tar.gz)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var extra []config.Setting
		if len(args) == 1 {
			extra = append(extra, config.Setting{Path: "mount.source", Value: args[0], Where: "DIR"})
		}
		c, err := flags.load(p, extra...)
		return interruptible(cmd.Context(), func(ctx context.Context) error { return p.doctor(ctx, c, err, bundle) })
	}
	return cmd
}

// doctor prints the diagnoses, and returns errFound if a mount would fail. If the settings could
// not be loaded, c is nil and settingsErr is the error.
func (p *program) doctor(ctx context.Context, c *config.Config, settingsErr error, bundle string) error {
	found := doctor.Diagnose(ctx, c, settingsErr, p.runDir)
	var text bytes.Buffer
	report.Diagnoses(io.MultiWriter(&text, p.advice.Writer(p.stdout)), found)
	if bundle != "" {
		b := doctor.Bundle{Settings: c, RunDir: p.runDir, Report: text.Bytes(), Version: versionText}
		if err := b.Write(ctx, bundle); err != nil {
			return err
		}
		fmt.Fprintf(p.stdout, "wrote %s: it contains names of topics, hosts and paths, but no credentials; review it before you share it\n", bundle)
	}
	if doctor.MountWouldFail(found) {
		return errFound
	}
	return nil
}

// versionText returns the output of `tierfs version`.
func versionText(ctx context.Context) ([]byte, error) {
	var out bytes.Buffer
	err := (&program{stdout: &out, stderr: io.Discard}).run(ctx, []string{"version"})
	return out.Bytes(), err
}
