package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/inventory"
	"github.com/tierfs/tierfs/internal/restore"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/mountinfo"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/tier"
)

func (p *program) restoreCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore --from STORE [DIR]",
		Short: "List the volumes in a store, or make an empty directory a lost broker's data directory again",
		Long: `Without DIR: lists the volumes in a store.

With an empty directory: restores what had been uploaded of a volume, without its data, which is read from the store when it is needed. Then mount
the directory, and start the broker. The command can be interrupted, and goes on where it was when it is run again.

In a directory whose .tierfs is lost or damaged, only that is made anew.

The volume is taken over from its old mount, if that is known not to live. With --as nothing is taken over, and nothing of the
volume in the store is ever changed: a drill, beside the living broker.`,
		Args: between(0, 1),
	}
	flags := addSettingFlags(cmd)
	var o restore.Options
	var topicIDs []string
	var gaps string
	cmd.Flags().Var(&storeFlag{&flags.settings}, "from", "the store, as for --store")
	cmd.Flags().StringVar(&o.Volume, "volume", "", "the volume's name, as the list has it")
	cmd.Flags().StringVar(&o.As, "as", "", "the name of a new volume that takes nothing over: a drill")
	cmd.Flags().StringArrayVar(&topicIDs, "topic-id", nil, "TOPIC=ID, for segments that the first release uploaded; or @FILE with the output of kafka-topics.sh --describe, which also says where this broker was the only in-sync replica")
	cmd.Flags().StringVar(&gaps, "gaps", "", "cut or keep: what to do with partitions of which segments are missing in the store")
	cmd.Flags().BoolVar(&o.Older, "older", false, "DIR has an older state of the volume, from a snapshot or a backup: bring what was uploaded since")
	cmd.Flags().BoolVar(&o.BrokerOnly, "broker-only", false, "the lost directory had no metadata log of a controller")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		c, err := flags.load(p)
		if err != nil {
			return err
		}
		if o.TopicIDs, o.OnlyInSync, err = readTopics(topicIDs); err != nil {
			return usage(err)
		}
		var ok bool
		if o.Gaps, ok = map[string]restore.Gaps{"": restore.RefuseGaps, "cut": restore.CutAtGaps, "keep": restore.KeepGaps}[gaps]; !ok {
			return usage(fmt.Errorf("--gaps %q: use cut or keep", gaps))
		}
		if o.As != "" && !tier.ValidName(o.As) {
			return usage(fmt.Errorf("--as %q: use up to 63 letters, digits, '.', '_' and '-', a letter or digit first", o.As))
		}
		o.Typed, o.TakeOver, o.Prefix, o.SharePrefix = o.Volume != "", c.Store.TakeOwnership, c.Store.Prefix, sharePrefix(c)
		return interruptible(cmd.Context(), func(ctx context.Context) error {
			return p.fromStore(ctx, c, func(s objstore.Store, location string) error {
				if len(args) == 0 {
					return p.listVolumes(ctx, c, s, location)
				}
				o.Store = s
				return p.restore(ctx, args[0], o, location)
			})
		})
	}
	return cmd
}

// restore restores a volume into a directory.
func (p *program) restore(ctx context.Context, dir string, o restore.Options, location string) error {
	root, err := openTarget(ctx, dir, &o)
	if err != nil {
		return err
	}
	defer unix.Close(root)
	o.Root = root
	if o.Volume == "" {
		if o.Volume, err = onlyVolume(ctx, o, location); err != nil {
			return err
		}
	}
	notes := func(lines []string) {
		for _, line := range lines {
			fmt.Fprintln(p.stdout, "note: "+line)
		}
	}
	told := 0
	o.Begin = func(lines []string) { // what may cost a cluster records is read before the restore, not after
		notes(lines)
		told = len(lines)
	}
	bar := p.progress("restoring")
	o.Progress = func(done, total int64) { showProgress(bar, done, total) }
	o.Prepared = func(result restore.Result) {
		_ = bar.Clear() // it only draws
		for _, line := range result.Lost {
			fmt.Fprintln(p.stdout, "not in the store: "+line)
		}
		notes(result.Notes[told:])
	}
	result, err := restore.Run(ctx, o)
	if err = errors.Join(err, bar.Exit()); err != nil {
		if ctx.Err() != nil {
			return fmt.Errorf("%s: interrupted; run the command again to go on", dir)
		}
		return fmt.Errorf("%s: %w", dir, err)
	}
	fmt.Fprintf(p.stdout, "%s has volume %s again: %d partitions, %s\n", dir, result.Volume, result.Partitions, segments(result.Segments, result.Bytes))
	if result.Partitions == 0 {
		fmt.Fprintln(p.stdout, "only .tierfs was made anew: partitions that were in the directory stay as they are, with their evicted segments")
	}
	fmt.Fprintf(p.stdout, "next: `tierfs mount %s` with the same store, then start the broker\n", dir)
	return nil
}

// openTarget opens a directory into which a volume can be restored, and locks it against mounts and other restores.
func openTarget(ctx context.Context, dir string, o *restore.Options) (int, error) {
	if err := mustBeDirectory(dir); err != nil {
		return -1, err
	}
	if m, ok, err := mountinfo.At(dir); err != nil || ok && m.Type == mountinfo.FSType {
		return -1, cmp.Or(err, fmt.Errorf("%s is mounted by tierfs; unmount it, or name another directory", dir))
	}
	root, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, &os.PathError{Op: "open", Path: dir, Err: err}
	}
	if unix.Flock(root, unix.LOCK_EX|unix.LOCK_NB) != nil {
		return -1, errors.Join(inUse(dir), unix.Close(root))
	}
	if err := mayRestoreInto(ctx, root, dir, o); err != nil {
		return -1, errors.Join(err, unix.Close(root))
	}
	return root, nil
}

// mayRestoreInto returns an error if a directory has something that a restore would not go on from.
func mayRestoreInto(ctx context.Context, root int, dir string, o *restore.Options) error {
	state := source.CheckState(ctx, root)
	if errors.Is(state, source.ErrUnfinished) || errors.Is(state, source.ErrLostState) {
		return nil
	}
	id, whole, err := source.IdentityOf(root)
	if err != nil || state != nil {
		return cmp.Or(err, state)
	}
	names := slices.DeleteFunc(candidate{fd: root}.names("."), func(name string) bool { return name == "lost+found" })
	known, err := tier.Known(root)
	switch {
	case err != nil:
		return err
	case o.Older && whole:
		if o.Volume == "" {
			o.Volume = id.Name
		}
	case known && !whole: // .tierfs/volume is damaged
	case len(names) > 0 || known:
		return fmt.Errorf("%s is not empty: it holds %s; a volume is restored into an empty directory. If this one is an older state of the volume, from a snapshot or a backup, add --older",
			dir, some(append(names, source.StateDir)))
	}
	return nil
}

// onlyVolume returns the name of the volume in a store that has only one.
func onlyVolume(ctx context.Context, o restore.Options, location string) (string, error) {
	volumes, err := inventory.Volumes(ctx, o.Store, o.Prefix, nil)
	if err != nil {
		return "", err
	}
	switch len(volumes) {
	case 0:
		return "", noVolumes(location, o.Prefix)
	case 1:
		return volumes[0].Name, nil
	}
	return "", usage(fmt.Errorf("%s has %d volumes; choose one with --volume; `tierfs restore` without a directory lists them", location, len(volumes)))
}

func noVolumes(location, prefix string) error {
	return fmt.Errorf("%s has no volume under the prefix %q; is it the right store, and the right prefix? `--store-prefix` sets another one", location, prefix)
}

// fromStore calls f with the store of the settings, which must be there.
func (p *program) fromStore(ctx context.Context, c *config.Config, f func(s objstore.Store, location string) error) error {
	if c.Store.Backend == "fs" {
		if err := unmountedStore(c); err != nil {
			return err
		}
	}
	bare, location, err := openStore(ctx, c, noVolume, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	if err = storeThere(ctx, bare); err == nil {
		err = f(brief(bare, nil, nil), location)
	}
	return errors.Join(err, closeStore(bare))
}

// listVolumes prints what is in a store.
func (p *program) listVolumes(ctx context.Context, c *config.Config, s objstore.Store, location string) error {
	volumes, err := inventory.Volumes(ctx, s, c.Store.Prefix, nil)
	if err != nil {
		return err
	}
	if len(volumes) == 0 {
		return noVolumes(location, c.Store.Prefix)
	}
	table := tabwriter.NewWriter(p.stdout, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "VOLUME\tNODE\tCLUSTER\tLAST SEEN\tPARTITIONS\tSEGMENTS\tSIZE")
	for _, v := range volumes {
		broker := properties(v.Owner.Broker)
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%d\t%d\t%s\n", v.Name, cmp.Or(broker["node.id"], broker["broker.id"], "-"), cmp.Or(broker["cluster.id"], "-"),
			lastSeen(v), v.Partitions, v.Segments, size(v.Bytes))
	}
	return table.Flush()
}

// lastSeen says when a volume's mount last showed that it lives. The versions that gave no signs of life show it by uploads only.
func lastSeen(v inventory.Volume) string {
	if v.Sign.IsZero() {
		return ago(v.Seen) + " (an upload)"
	}
	return ago(v.Sign)
}

func ago(t time.Time) string { return humanize.Time(t) }

// properties reads what a broker says of itself in its owner object: words of the form key=value.
func properties(about string) map[string]string {
	out := map[string]string{}
	for _, word := range strings.Fields(about) {
		if key, value, ok := strings.Cut(word, "="); ok {
			out[key] = value
		}
	}
	return out
}
