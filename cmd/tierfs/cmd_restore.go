package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"text/tabwriter"

	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/archive/catalog"
	"github.com/tierfs/tierfs/internal/base/container"
	"github.com/tierfs/tierfs/internal/base/exitcode"
	"github.com/tierfs/tierfs/internal/base/human"
	"github.com/tierfs/tierfs/internal/base/text"
	"github.com/tierfs/tierfs/internal/broker/kafkaconf"
	"github.com/tierfs/tierfs/internal/format/keyring"
	"github.com/tierfs/tierfs/internal/mount/preflight"
	"github.com/tierfs/tierfs/internal/mount/settings"
	"github.com/tierfs/tierfs/internal/mount/storeconn"
	"github.com/tierfs/tierfs/internal/recovery/restore"
	"github.com/tierfs/tierfs/internal/store/keystore"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/tier"
)

const restoreHelp = `Restore rebuilds a lost data directory. A volume is one log directory as the store knows it;
without DIR, restore lists the volumes in the store.

With an empty DIR, restore recreates the volume's partitions from the segments that all replicas
have uploaded. The segment data stays in the store and is read on demand. Afterwards, mount DIR and
start the broker. An interrupted restore continues when you run it again.

A partition that would lose records is left out, and the exit status is 1. Run the command again
with --gaps to add it. If DIR has its partitions but .tierfs is lost or damaged, restore recreates
only .tierfs.

Restore takes ownership of the volume if the volume's previous mount is known to have stopped. With
--as, restore runs a drill instead: it creates a new volume and never changes the original, whose
broker can keep running. See docs/restore.md.`

func (p *program) restoreCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore --from STORE [DIR]",
		Short: "Rebuild a broker's data directory from a store, or list the store's volumes",
		Long:  restoreHelp,
		Example: `  # List the volumes in the store
  tierfs restore --from s3://my-bucket/kafka

  # Rebuild the directory of a broker whose disk is lost
  tierfs restore --from s3://my-bucket/kafka --volume kafka-1 /var/lib/kafka

  # Rehearse the restore while the broker keeps running
  tierfs restore --from s3://my-bucket/kafka --volume kafka-1 --as drill /mnt/drill`,
		Args: between(0, 1),
	}
	flags := addSettingFlags(cmd)
	hideUnusedFlags(cmd, "store")
	var o restore.Options
	var topicIDs []string
	var gaps string
	var asJSON, create bool
	cmd.Flags().Var(&storeFlag{&flags.settings}, "from", "the store: fs:/dir, s3://bucket/prefix, gs://bucket/prefix or az://account/container/prefix")
	cmd.Flags().StringVar(&o.Volume, "volume", "", "the `NAME` of the volume to restore, as listed without DIR")
	cmd.Flags().StringVar(&o.As, "as", "", "run a drill: restore into a new volume `NAME`, and leave the original untouched")
	cmd.Flags().StringArrayVar(&topicIDs, "topic-id", nil, "`TOPIC=ID` for a topic with no id or several ids in the store; or @FILE with the output "+
		"of kafka-topics.sh --describe, which also shows where this broker was the only in-sync replica")
	cmd.Flags().StringVar(&gaps, "gaps", "", "`MODE` for partitions with missing segments: cut ends the log before the gap, keep also restores the later segments")
	cmd.Flags().BoolVar(&o.Older, "older", false, "DIR is an older state of the volume, from a snapshot or a backup: add the segments uploaded since")
	cmd.Flags().BoolVar(&o.BrokerOnly, "broker-only", false, "confirm that the lost directory had no controller metadata log")
	cmd.Flags().BoolVar(&o.Alone, "alone", false, "use only this volume's own objects, not those of other replicas")
	cmd.Flags().BoolVar(&create, "create", false, "create DIR if it is missing, with the owner and mode of its parent")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the result and its findings as JSON; notes go to standard error")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		c, err := flags.load(p)
		if err != nil {
			return err
		}
		if err := parseRestoreFlags(cmd, len(args) > 0, &o, topicIDs, gaps); err != nil {
			return err
		}
		o.Explicit = o.Volume != ""
		o.TakeOver = c.Store.TakeOwnership
		o.Prefix = c.Store.Prefix
		o.SharePrefix = settings.SharePrefix(c)
		return interruptible(cmd.Context(), func(ctx context.Context) error {
			return storeconn.With(ctx, c, storeconn.NoVolume, func(s objstore.Store, location string) error {
				o.Store = s
				o.Location = location
				if len(args) == 0 {
					return p.listVolumes(ctx, o, asJSON)
				}
				if create {
					if err := container.MakeDir(args[0]); err != nil {
						return err
					}
				}
				return p.restore(ctx, args[0], o, c.Encryption, asJSON)
			})
		})
	}
	return cmd
}

// parseRestoreFlags completes the options from the flags that need parsing or checking.
func parseRestoreFlags(cmd *cobra.Command, hasDir bool, o *restore.Options, topicIDs []string, gaps string) (err error) {
	o.TopicIDs, o.OnlyInSync, err = kafkaconf.ReadTopics(topicIDs)
	if err != nil {
		return exitcode.Usage(err)
	}
	for _, value := range topicIDs {
		if topic, _, _ := strings.Cut(value, "="); !strings.HasPrefix(value, "@") {
			o.NamedTopics = append(o.NamedTopics, topic)
		}
	}
	var ok bool
	o.Gaps, ok = map[string]restore.Gaps{"": restore.RefuseGaps, "cut": restore.TruncateAtGaps, "keep": restore.KeepGaps}[gaps]
	if !ok {
		return exitcode.Usage(fmt.Errorf("--gaps %q: use cut or keep", gaps))
	}
	for _, name := range []string{"as", "topic-id", "gaps", "older", "broker-only", "alone", "create"} {
		if !hasDir && cmd.Flags().Changed(name) {
			return exitcode.Usage(fmt.Errorf("--%s needs the directory to restore into", name))
		}
	}
	if o.As != "" && !tier.ValidName(o.As) {
		return exitcode.Usage(fmt.Errorf("--as %q: use up to 63 letters, digits, '.', '_' and '-', starting with a letter or digit", o.As))
	}
	return nil
}

// restore restores a volume into a directory.
func (p *program) restore(ctx context.Context, dir string, o restore.Options, encryption config.Encryption, asJSON bool) error {
	root, err := preflight.OpenRestoreTarget(ctx, dir, &o)
	if err != nil {
		return err
	}
	defer unix.Close(root)
	o.Root = root
	if o.Volume == "" {
		o.Volume, err = restore.OnlyVolume(ctx, o)
		if err != nil {
			return err
		}
	}
	out := p.stdout
	if asJSON {
		out = p.stderr
	}
	notes := func(lines []string) {
		for _, line := range lines {
			fmt.Fprintln(out, "note: "+line)
		}
	}
	printed := 0
	o.Begin = func(lines []string) { // warn of possible data loss before the restore starts
		notes(lines)
		printed = len(lines)
	}
	bar := p.progress("restoring", progressbar.OptionShowBytes(false))
	o.Progress = func(done, total int64) { showProgress(bar, done, total) }
	o.Prepared = func(result restore.Result) {
		_ = bar.Clear() // an error means that the terminal is gone
		for _, line := range result.Lost {
			fmt.Fprintln(out, "not in the store: "+line)
		}
		notes(result.Notes[printed:])
	}
	result, err := restore.Run(ctx, o)
	err = errors.Join(err, bar.Exit())
	switch {
	case err != nil && ctx.Err() != nil:
		return fmt.Errorf("%s: interrupted; run the command again to continue", dir)
	case err != nil && !errors.Is(err, restore.ErrIncomplete):
		for _, f := range catalog.Losses(result.Findings) {
			notes([]string{f.String()})
		}
		err = fmt.Errorf("%s: %w", dir, err)
		if asJSON && len(result.Findings) > 0 {
			err = errors.Join(err, json.NewEncoder(p.stdout).Encode(result))
		}
		return err
	}
	keyFlags, keyNotes := mountIdentity(encryption, keyring.Of(o.Store).(*keystore.Ring).Status())
	notes(keyNotes)
	printRestored(out, dir, keyFlags, o, result, err == nil)
	if failed := keystore.WriteCopy(ctx, o.Store, root); failed != nil {
		p.warn("cannot save a local copy of the encryption keys; the next mount with the identity saves it: " + failed.Error())
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", dir, err)
	}
	if asJSON {
		err = errors.Join(err, json.NewEncoder(p.stdout).Encode(result))
	}
	return err
}

// mountIdentity returns the encryption flags for the mount that follows a restore, each with a
// leading space, and a note if the restore's identity is not enough for that mount.
func mountIdentity(e config.Encryption, keys keystore.Status) (flags string, notes []string) {
	switch {
	case keys.Problem != nil:
		return " --encryption-identity-file IDENTITY", []string{"a mount with this identity cannot upload, which is normal for a recovery key; " +
			`mount with the brokers' identity, or see "A lost identity" in docs/encryption.md`}
	case e.IdentityCommand != "":
		flags = " --encryption-identity-command COMMAND" // the command may contain a token
	case e.IdentityFile != "":
		file, _ := filepath.Abs(e.IdentityFile)
		flags = " --encryption-identity-file " + text.ShellQuote(cmp.Or(file, e.IdentityFile))
	}
	return flags + when(e.DecryptOnly, " --encryption-decrypt-only"), nil
}

// printRestored prints the summary of a restore, and the next steps if it is complete.
func printRestored(out io.Writer, dir, keyFlags string, o restore.Options, result restore.Result, complete bool) {
	fmt.Fprintf(out, "restored volume %s into %s; this run restored %s, %s\n", result.Volume, dir,
		human.Quantity(int64(result.Partitions), "partition"), human.Segments(result.Segments, result.Bytes))
	if len(result.Tails) > 0 {
		var offsets int64
		for _, tail := range result.Tails {
			offsets += int64(tail.To - tail.From + 1)
		}
		fmt.Fprintf(out, "the backup added the last %s of %s, which were in no uploaded segment\n",
			human.Quantity(offsets, "offset"), human.Quantity(int64(len(result.Tails)), "partition"))
	}
	if result.Partitions == 0 {
		fmt.Fprintln(out, ".tierfs was recreated; the partitions in the directory and their evicted segments are unchanged")
	}
	mount := fmt.Sprintf("`tierfs mount --store %s%s %s`", text.ShellQuote(o.Location), keyFlags, text.ShellQuote(dir))
	switch {
	case !complete:
	case o.As != "":
		fmt.Fprintf(out, "next: %s. The drill's broker needs its own cluster. After the drill, unmount the directory and run `tierfs gc --from %s %s`\n", mount, text.ShellQuote(o.Location), o.As)
	default:
		fmt.Fprintf(out, "next: %s, follow the notes above, and then start the broker\n", mount)
	}
}

// listVolumes prints the volumes in a store, or the one that the options name.
func (p *program) listVolumes(ctx context.Context, o restore.Options, asJSON bool) error {
	all, err := restore.ListVolumes(ctx, o)
	if err != nil {
		return err
	}
	if asJSON {
		return json.NewEncoder(p.stdout).Encode(all)
	}
	table := tabwriter.NewWriter(p.stdout, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "VOLUME\tNODE\tCLUSTER\tLAST SEEN\tPARTITIONS\tSEGMENTS\tSIZE")
	for _, v := range all {
		clone := ""
		if v.Clone {
			clone = "\t(a clone)"
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%d\t%d\t%s%s\n", v.Volume, cmp.Or(v.Node, "-"), cmp.Or(v.Cluster, "-"), ago(v.LastSeen), v.Partitions, v.Segments, human.Size(v.Bytes), clone)
	}
	return table.Flush()
}
