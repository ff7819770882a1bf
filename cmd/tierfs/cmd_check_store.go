package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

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
	bar := p.progress("checking partitions", progressbar.OptionShowBytes(false))
	o.Progress = func(done, total, bytes int64) {
		bar.Describe(fmt.Sprintf("checking partitions (%s so far)", human.Size(bytes)))
		showProgress(bar, done, total)
	}
	var report *drill.Report
	err = storeconn.With(ctx, c, storeconn.ReadOnly, func(s *bucket.Bucket, location string) error {
		o.Source = attach.Store{Store: s, URL: location, Prefix: c.Store.Prefix, SharePrefix: settings.SharePrefix(c)}
		report = drill.Run(ctx, o)
		return nil
	})
	_ = bar.Clear() // an error means that the terminal is gone
	switch {
	case report == nil:
		report = drill.NewReport(storeconn.URL(c), o.Deep).Fail(err)
	case !report.OK:
		err = errors.New(report.Error)
	}
	if asJSON {
		return errors.Join(err, printJSON(p.stdout, report))
	}
	printDrill(p.advice.Writer(p.stdout), report)
	return err
}

// printDrill prints the clusters of a report. The command's error says why a drill has failed.
func printDrill(w io.Writer, r *drill.Report) {
	if len(r.Clusters) == 0 {
		return
	}
	topics := 0
	for _, c := range r.Clusters {
		topics += len(c.Topics)
		printDrilledCluster(w, c)
		fmt.Fprintln(w)
	}
	fmt.Fprintln(w, "not checked: "+strings.Join(r.NotChecked, "; "))
	if r.OK {
		fmt.Fprintf(w, "ok: %s in %s could be attached\n", quantity(topics, "topic"), r.Store)
	}
}

func printDrilledCluster(w io.Writer, c drill.Cluster) {
	state := "no cluster state was read"
	if !c.StateCaptured.IsZero() {
		state = "settings, group offsets and ACLs were saved " + savedAt(c.StateCaptured)
	}
	fmt.Fprintf(w, "cluster %s: %s\n", printable(orElse(c.ID, "without an id")), state)
	if p := c.RecoveryPoint; p != nil {
		if !p.Captured.IsZero() {
			fmt.Fprintln(w, "the groups would get their offsets from the recovery point of "+savedAt(p.Captured))
		}
		for _, note := range p.Notes {
			fmt.Fprintln(w, "note: "+note)
		}
	}
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "TOPIC\tRESULT\tPARTITIONS\tSIZE\tUP TO\tAGE")
	for _, t := range c.Topics {
		upTo := when(!t.Newest.IsZero(), human.Time(t.Newest))
		extent := "-\t-"
		if t.Result == drill.Attachable {
			extent = fmt.Sprintf("%d\t%s", len(t.Partitions), human.Size(t.Bytes))
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n",
			t.Name, strings.ReplaceAll(string(t.Result), "_", " "), extent, orElse(upTo, "-"), recordAge(t.Newest))
	}
	_ = table.Flush() // an error means that the output is closed
	for _, t := range c.Topics {
		printDifferences(w, t.Name, t.Partitions)
		for _, key := range t.ExceededRetention {
			fmt.Fprintf(w, "note: %s: records are past %s, so attach needs --topic-config %[2]s=-1 or --accept-retention\n", t.Name, key)
		}
		for _, text := range t.Problems {
			fmt.Fprintf(w, "failed: %s: %s\n", t.Name, text)
		}
	}
	for _, text := range c.Incomplete {
		fmt.Fprintln(w, "an attach would be incomplete: "+text)
	}
	if c.Error != "" {
		fmt.Fprintln(w, "not checked: "+c.Error)
	}
}
