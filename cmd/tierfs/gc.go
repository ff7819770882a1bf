package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/inventory"
	"github.com/tierfs/tierfs/internal/sweep"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/tier"
)

// gcRequest is what `tierfs gc` is asked for.
type gcRequest struct {
	volume string
	yes    bool
	gone   string    // the volume's name, typed by who knows that it is gone
	in     io.Reader // where it is asked for
}

func (p *program) gcCommand() *cobra.Command {
	what := gcRequest{in: os.Stdin}
	cmd := &cobra.Command{
		Use:   "gc --from STORE [VOLUME]",
		Short: "Delete what a volume that is gone for ever has left in a store",
		Long: `Without VOLUME: lists the volumes in a store, and which of them may be gone.

With VOLUME: says what there is of it. With --yes all of it is deleted, also what no other place has: run "tierfs restore" first if you need it.
The command can be interrupted, and goes on where it was when it is run again.

A volume that is in use is refused. Where nobody can know, because its mount was there in the last week or gave no signs of life, the volume's
name has to be typed, or given with --volume-is-gone.`,
		Args: between(0, 1),
	}
	flags := addSettingFlags(cmd)
	cmd.Flags().Var(&storeFlag{&flags.settings}, "from", "the store, as for --store")
	cmd.Flags().BoolVar(&what.yes, "yes", false, "delete it")
	cmd.Flags().StringVar(&what.gone, "volume-is-gone", "", "the volume's name again: you know that its disk and machine are gone for good")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c, err := flags.load(p)
		if err != nil {
			return err
		}
		if len(args) == 1 {
			what.volume = args[0]
			if !tier.ValidName(what.volume) {
				return usage(fmt.Errorf("%q is no volume's name; `tierfs gc --from STORE` lists them", what.volume))
			}
		}
		return interruptible(cmd.Context(), func(ctx context.Context) error {
			return p.fromStore(ctx, c, func(s objstore.Store, location string) error {
				if what.volume == "" {
					return p.listGone(ctx, c, s, location)
				}
				return p.gc(ctx, c, s, location, what)
			})
		})
	}
	return cmd
}

// storeClock returns the time by the store's clock, or by this machine's if nothing may be written there.
func storeClock(ctx context.Context, s objstore.Store, c *config.Config) (time.Time, error) {
	now, err := objstore.Clock(ctx, s, c.Store.Prefix)
	if errors.Is(err, objstore.ErrAuth) {
		return time.Now(), nil
	}
	return now, err
}

// lives says in a few words what gc makes of a volume.
var lives = map[sweep.Life]string{sweep.Lives: "in use", sweep.MayLive: "may be in use", sweep.Gone: "gone"}

func (p *program) listGone(ctx context.Context, c *config.Config, s objstore.Store, location string) error {
	volumes, err := inventory.Volumes(ctx, s, c.Store.Prefix, nil)
	if err != nil {
		return err
	}
	if len(volumes) == 0 {
		return noVolumes(location, c.Store.Prefix)
	}
	now, err := storeClock(ctx, s, c)
	if err != nil {
		return err
	}
	table := tabwriter.NewWriter(p.stdout, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "VOLUME\tNODE\tLAST SEEN\tSEGMENTS\tSIZE\tSTATE")
	for _, v := range volumes {
		broker := properties(v.Owner.Broker)
		fmt.Fprintf(table, "%s\t%s\t%s\t%d\t%s\t%s\n", v.Name, cmp.Or(broker["node.id"], broker["broker.id"], "-"), ago(v.Seen), v.Segments, size(v.Bytes),
			lives[sweep.LifeOf(v.Owner, v.Seen, now)])
	}
	return table.Flush()
}

// gc deletes what is left of a volume, or only says what there is.
func (p *program) gc(ctx context.Context, c *config.Config, s objstore.Store, location string, what gcRequest) error {
	bar := p.progress("listing", progressbar.OptionShowBytes(false), progressbar.OptionShowCount())
	left, err := sweep.FindRemains(ctx, s, c.Store.Prefix, what.volume, func(n int64) { showProgress(bar, n, n+1) })
	if err = errors.Join(err, bar.Exit()); err != nil {
		return err
	}
	if left.Objects == 0 {
		return fmt.Errorf("%s has nothing of a volume %s under the prefix %q; `tierfs gc --from STORE` lists the volumes", location, what.volume, c.Store.Prefix)
	}
	now, err := storeClock(ctx, s, c)
	if err != nil {
		return err
	}
	shared, err := p.findShared(ctx, c, s, left)
	if err != nil {
		return err
	}
	life := sweep.LifeOf(left.Owner, left.Seen, now)
	about := fmt.Sprintf("volume %s (%s): %s objects, %s, last written %s", what.volume, cmp.Or(left.Owner.Broker, "broker not known"),
		humanize.Comma(left.Objects), size(left.Bytes), ago(left.Seen))
	if n := len(shared.releases); n > 0 {
		about += fmt.Sprintf(", and a share of %s other objects", humanize.Comma(int64(n)))
	}
	switch {
	case left.Strange != "":
		return fmt.Errorf("%s; nothing is deleted: this version of tierfs does not know what %s is; use the version that wrote it, or remove it by hand if it is not tierfs'", about, left.Strange)
	case life == sweep.Lives:
		return fmt.Errorf("%s; nothing is deleted: its mount is in use, or was until just now; unmount it, and run this again after 15 minutes", about)
	case !what.yes:
		fmt.Fprintf(p.stdout, "%s; %s; nothing was deleted: add --yes to delete all of it\n", about, lives[life])
		return nil
	case life != sweep.Gone:
		if err := p.confirmGone(about, what); err != nil {
			return err
		}
	}
	return p.removeGone(ctx, left, shared)
}

// removeGone deletes a volume's part of what is shared, and then its own objects. A volume that comes back meanwhile gets its holds back.
func (p *program) removeGone(ctx context.Context, left *sweep.Remains, shared goneShare) error {
	err := p.releaseShared(ctx, shared)
	if err == nil {
		bar := p.progress("deleting", progressbar.OptionShowBytes(false), progressbar.OptionShowCount())
		err = errors.Join(left.Remove(ctx, func(n int64) { showProgress(bar, n, left.Objects) }), bar.Exit())
	}
	if err == nil {
		fmt.Fprintf(p.stdout, "volume %s is deleted: %s objects, %s\n", left.Volume, humanize.Comma(left.Objects), size(left.Bytes))
		return nil
	}
	next := "run the command again to go on"
	if errors.Is(err, sweep.ErrLives) {
		next = "`tierfs check` on its mount names what is deleted already"
		if failed := shared.holdAgain(ctx); failed != nil {
			next = fmt.Sprintf("it does not hold all its shared objects any more (%v): run `tierfs rehydrate` on its mount at once", failed)
		}
	}
	return fmt.Errorf("volume %s is not deleted whole: %w; %s", left.Volume, err, next)
}

// confirmGone makes sure that an operator knows what the store cannot know.
func (p *program) confirmGone(about string, what gcRequest) error {
	typed := what.gone
	if typed == "" {
		fmt.Fprintf(p.stderr, "%s. Nothing says that its disk and machine are gone for good.\nTo delete all of it, type the volume's name (%s): ", about, what.volume)
		line, err := bufio.NewReader(what.in).ReadString('\n')
		if err != nil && err != io.EOF {
			return err
		}
		typed = strings.TrimSpace(line)
	}
	if typed != what.volume {
		return usage(fmt.Errorf("the volume's name was not typed, and nothing is deleted; if its disk and machine are gone for good, add --volume-is-gone %s", what.volume))
	}
	return nil
}
