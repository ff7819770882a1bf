package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"

	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/attach"
	"github.com/tierfs/tierfs/internal/recovery/check/drill"
)

// runDrill is `tierfs check --from STORE` without a directory.
func (p *program) runDrill(cmd *cobra.Command, flags *settingFlags, o drill.Options, asJSON bool) error {
	if err := refuseDirectoryFlags(cmd.Flags()); err != nil {
		return err
	}
	return interruptible(cmd.Context(), func(ctx context.Context) error { return p.checkStore(ctx, flags, o, asJSON) })
}

// refuseDirectoryFlags fails if the command line of a drill has a flag that a drill does not use.
func refuseDirectoryFlags(flags *pflag.FlagSet) (err error) {
	flags.Visit(func(f *pflag.Flag) {
		setting, isSetting := f.Value.(*settingFlag)
		unusedSetting := isSetting && !affects(setting.key, "attach")
		if f.Name == "all" || f.Name == "repair" || unusedSetting {
			err = human.Usage(fmt.Errorf("--%s cannot be used with --from and without DIR, which only reads the store", f.Name))
		}
	})
	return err
}

// checkStore runs a drill and prints its report, also if the store cannot be opened.
func (p *program) checkStore(ctx context.Context, flags *settingFlags, o drill.Options, asJSON bool) error {
	c, err := flags.load(p)
	if err != nil {
		return err
	}
	bar := report.NewBar(p.stderr, "checking partitions", progressbar.OptionShowBytes(false))
	o.Progress = func(done, total, bytes int64) {
		bar.Describe(fmt.Sprintf("checking partitions (%s so far)", human.Size(bytes)))
		report.ShowProgress(bar, done, total)
	}
	var result *drill.Report
	err = storeconn.With(ctx, c, storeconn.ReadOnly, func(s *bucket.Bucket, location string) error {
		o.Source = attach.Store{Store: s, URL: location, Prefix: c.Store.Prefix, SharePrefix: settings.SharePrefix(c)}
		result = drill.Run(ctx, o)
		return nil
	})
	_ = bar.Clear() // an error means that the terminal is gone
	switch {
	case result == nil:
		result = drill.NewReport(storeconn.URL(c), o.Deep).Fail(err)
	case !result.OK:
		err = errors.New(result.Error)
	}
	if asJSON {
		return errors.Join(err, report.JSON(p.stdout, result))
	}
	out := bufio.NewWriter(p.stdout) // keeps the first error of a write
	report.Drill(p.advice.Writer(out), result)
	return errors.Join(err, out.Flush())
}
