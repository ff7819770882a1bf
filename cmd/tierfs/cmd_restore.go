package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tierfs/tierfs/cmd/tierfs/ctl"
	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/restore"
)

const restoreHelp = `Restore rebuilds a lost data directory. A volume is one log directory as the store knows it;
without DIR, restore lists the volumes in the store.

With an empty DIR, restore recreates the volume's partitions from the segments that all replicas
have uploaded. The segment data stays in the store and is read on demand. Afterwards, mount DIR and
start the broker. An interrupted restore continues when you run it again.

A partition that would lose records is left out, and the exit status is 1. Run the command again
with --gaps to accept that loss. If DIR has its partitions but .tierfs is lost or damaged, restore
recreates only .tierfs. The exit status is also 1 if no other replica is running, and the store is
known to lack records, or transactions may be partial. It is 1 if no broker has the groups' offsets;
a note then says how to get them back.

With --dry-run, restore reads the same data from the store, but writes nothing. It therefore does
not test the permission to write, and it uses this machine's clock to decide whether a volume is in
use.

Restore takes ownership of the volume if the volume's previous mount is known to have stopped. With
--as, restore runs a rehearsal instead: it creates a clone and never changes the original, whose
broker can keep running. See docs/recover.md.`

const restoreExample = `  # List the volumes in the store
  tierfs restore --from s3://my-bucket/kafka

  # Show what a restore would recover, and what is lost
  tierfs restore --from s3://my-bucket/kafka --volume kafka-1 --dry-run /var/lib/kafka

  # Rebuild the directory of a broker whose disk is lost
  tierfs restore --from s3://my-bucket/kafka --volume kafka-1 /var/lib/kafka

  # Rehearse the restore while the broker keeps running
  tierfs restore --from s3://my-bucket/kafka --volume kafka-1 --as clone /mnt/clone`

// restoreRequest has the arguments and flags of `tierfs restore`.
type restoreRequest struct {
	ctl.Restore
	p *program

	topicIDs []string
	gaps     string
	asJSON   bool
}

func restoreCommand(p *program) *cobra.Command {
	r := restoreRequest{p: p}
	cmd := &cobra.Command{
		Use:     "restore --from STORE [DIR]",
		Short:   "Rebuild a broker's data directory from a store, or list the store's volumes",
		Long:    restoreHelp,
		Example: restoreExample,
		Args:    between(0, 1),
	}
	flags := addSettingFlags(cmd)
	showFromFlag(cmd, "the store")
	r.addFlags(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c, err := flags.load(p)
		if err != nil {
			return err
		}
		if err := r.parse(cmd.Flags(), args); err != nil {
			return human.Usage(err)
		}
		return interruptible(cmd.Context(), func(ctx context.Context) error {
			if len(args) == 0 {
				return r.list(ctx, c)
			}
			return r.restore(ctx, c)
		})
	}
	return cmd
}

func (r *restoreRequest) addFlags(f *pflag.FlagSet) {
	f.StringVar(&r.Volume, "volume", "", "the `NAME` of the volume to restore; run the command without DIR to list the volumes")
	f.StringVar(&r.As, "as", "", "rehearse: restore into a clone named `NAME`, and leave the original untouched")
	f.StringArrayVar(&r.topicIDs, "topic-id", nil, "give `TOPIC=ID` for a topic with no id or several ids in the store, or @FILE for the saved output "+
		"of kafka-topics.sh --describe, which also shows where this broker was the only in-sync replica; can be repeated")
	f.StringVar(&r.gaps, "gaps", "", "the `MODE` for partitions with missing segments: cut truncates the log before the gap, and keep also restores the later segments")
	setChoices(f, "gaps", "cut", "keep")
	f.BoolVar(&r.Older, "older", false, "DIR is an older state of the volume, from a snapshot or a backup: add the segments uploaded since")
	f.BoolVar(&r.BrokerOnly, "broker-only", false, "confirm that the lost directory had no controller metadata log, so that meta.properties is restored")
	f.BoolVar(&r.Alone, "alone", false, "use only this volume's own objects, not those of other replicas")
	f.BoolVar(&r.Create, "create", false, "create DIR if it is missing, with the owner and mode of its parent")
	f.BoolVar(&r.DryRun, "dry-run", false, "report what the restore would do, with the same findings and exit status, and change nothing")
	f.BoolVar(&r.asJSON, "json", false, "print the result and its findings as JSON; notes go to standard error")
}

// parse checks the flags, and completes the options.
func (r *restoreRequest) parse(f *pflag.FlagSet, args []string) (err error) {
	if len(args) > 0 {
		r.Dir = args[0]
	}
	r.TopicIDs, r.OnlyInSync, err = kafka.ReadTopics(r.topicIDs)
	if err != nil {
		return err
	}
	r.NamedTopics = kafka.NamedTopics(r.topicIDs)
	var ok bool
	r.Gaps, ok = map[string]restore.Gaps{"": restore.RefuseGaps, "cut": restore.TruncateAtGaps, "keep": restore.KeepGaps}[r.gaps]
	if !ok {
		return fmt.Errorf("--gaps %q: use cut or keep", r.gaps)
	}
	for _, name := range []string{"as", "topic-id", "gaps", "older", "broker-only", "alone", "create", "dry-run"} {
		if len(args) == 0 && f.Changed(name) {
			return fmt.Errorf("--%s needs the directory to restore into", name)
		}
	}
	if r.As != "" && !bucket.ValidName(r.As) {
		return fmt.Errorf("--as %q: use up to 63 letters, digits, '.', '_' and '-', starting with a letter or digit", r.As)
	}
	return nil
}

// restore restores the volume, and prints the notes as soon as they are known.
func (r *restoreRequest) restore(ctx context.Context, c *config.Config) error {
	out := r.p.stdout
	if r.asJSON {
		out = r.p.stderr
	}
	r.p.advice.Dir = r.Dir
	if r.As != "" { // the settings name the original's cluster, which no command for a clone may change
		r.p.advice.BootstrapServers, r.p.advice.CommandConfig = "", ""
	}
	out = r.p.advice.Writer(out)
	printed := 0
	r.Begin = func(notes []string) { // warn of possible data loss before the restore starts
		report.Notes(out, notes...)
		printed = len(notes)
	}
	step := "restoring"
	if r.DryRun {
		step = "reading"
	}
	bar := report.NewBar(r.p.stderr, step, progressbar.OptionShowBytes(false))
	r.Progress = func(done, total int64) { report.ShowProgress(bar, done, total) }
	r.Prepared = func(result restore.Result) {
		_ = bar.Clear() // an error means that the terminal is gone
		for _, line := range result.Lost {
			fmt.Fprintln(out, "not in the store: "+line)
		}
		report.Notes(out, result.Notes[printed:]...)
	}
	restored, err := r.Run(ctx, c)
	err = errors.Join(err, bar.Exit())
	if restored.Finished {
		report.Restored(out, &r.Restore, restored, c.Encryption, err == nil || errors.Is(err, restore.ErrNoOffsets))
	} else {
		for _, f := range catalog.Losses(restored.Findings) {
			report.Notes(out, f.String())
		}
	}
	if restored.KeyCopyErr != nil {
		r.p.warn("cannot save a local copy of the encryption keys; the next mount with the identity saves it: " + restored.KeyCopyErr.Error())
	}
	if r.asJSON && (restored.Finished || len(restored.Findings) > 0) {
		for i, f := range restored.Findings {
			restored.Findings[i].Text = r.p.advice.Complete(f.Text)
		}
		err = errors.Join(err, json.NewEncoder(r.p.stdout).Encode(restoreReport{restored.Result, r.DryRun}))
	}
	return err
}

// restoreReport is what `tierfs restore --json` prints.
type restoreReport struct {
	restore.Result
	DryRun bool `json:"dry_run,omitempty"`
}

// list prints the volumes in the store, or the one that --volume names.
func (r *restoreRequest) list(ctx context.Context, c *config.Config) error {
	volumes, err := r.ListVolumes(ctx, c)
	if err != nil {
		return err
	}
	if r.asJSON {
		return json.NewEncoder(r.p.stdout).Encode(volumes)
	}
	return report.Volumes(r.p.stdout, volumes)
}
