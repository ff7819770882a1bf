package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/gc"
)

// gcRequest holds the arguments of `tierfs gc`.
type gcRequest struct {
	gc.Target
	p    *program
	yes  bool
	gone string    // the volume's name again, as the operator's confirmation
	in   io.Reader // supplies the confirmation if no flag has it

	clusterGone string // the cluster's id again
}

func gcCommand(p *program) *cobra.Command {
	what := gcRequest{p: p, in: os.Stdin}
	cmd := &cobra.Command{
		Use:   "gc --from STORE [VOLUME | --cluster ID]",
		Short: "Delete the objects of a removed broker, a lost cluster or a clone from a store",
		Long: `A volume is one log directory as the store knows it. Without VOLUME, gc lists the volumes in the
store, their state, and how many bytes each inactive volume keeps from being deleted (PINS).

With VOLUME, gc shows the volume's objects and the records that exist nowhere else. With --yes it
deletes them, so run "tierfs restore" first if you need those records. Segments that another volume
references are kept. An interrupted gc continues when you run it again.

gc refuses to delete a volume that is in use. Unless the volume's last heartbeat is more than a week
old, you must confirm its name at the prompt or with --volume-is-gone. See docs/operate.md#remove-a-broker.

With --cluster, gc does the same for all volumes of a lost cluster in one run, and also deletes its
recovery points. Attach the topics that you need first. Clones and forked disks are not deleted.`,
		Example: `  # List the volumes in the store
  tierfs gc --from s3://my-bucket/kafka

  # Show what would be deleted
  tierfs gc --from s3://my-bucket/kafka kafka-3

  # Delete the objects of a decommissioned broker without a prompt
  tierfs gc --from s3://my-bucket/kafka kafka-3 --yes --volume-is-gone kafka-3

  # Show what would be deleted of a lost cluster
  tierfs gc --from s3://my-bucket/kafka --cluster 5L6g3nShT-eMCtK--X86sw`,
		Args: between(0, 1),
	}
	flags := addSettingFlags(cmd)
	showFromFlag(cmd, "the store")
	cmd.Flags().BoolVar(&what.yes, "yes", false, "delete the volume's objects; without this flag, gc only shows them")
	cmd.Flags().StringVar(&what.gone, "volume-is-gone", "", "confirm, by repeating the volume's `NAME`, that its disk and machine are permanently gone")
	cmd.Flags().BoolVar(&what.Earlier, "earlier", false, "delete only the objects of an earlier disk with the same volume name; the current volume may be in use")
	cmd.Flags().StringVar(&what.Cluster, "cluster", "", "select all volumes of the cluster with this `ID` instead of VOLUME")
	cmd.Flags().StringVar(&what.clusterGone, "cluster-is-gone", "", "confirm, by repeating the cluster's `ID`, that all of its disks and machines are permanently gone")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c, err := flags.load(p)
		if err != nil {
			return err
		}
		setTarget := what.setVolume
		if cmd.Flags().Changed("cluster") || what.clusterGone != "" {
			setTarget = what.checkCluster
		}
		if err := setTarget(args); err != nil {
			return human.Usage(err)
		}
		return interruptible(cmd.Context(), func(ctx context.Context) error {
			return storeconn.With(ctx, c, storeconn.NoVolume, func(s *bucket.Bucket, location string) error {
				o := gc.Options{Store: s, Prefix: c.Store.Prefix, SharePrefix: settings.SharePrefix(c)}
				if what.Volume == "" && what.Cluster == "" {
					return what.list(ctx, o, location)
				}
				return what.remove(ctx, o, location)
			})
		})
	}
	return cmd
}

// setVolume takes the volume from the arguments, and rejects flags that would have no effect.
func (r *gcRequest) setVolume(args []string) error {
	if len(args) == 0 {
		if r.yes || r.gone != "" || r.Earlier {
			return errors.New("--yes, --volume-is-gone and --earlier need a VOLUME; `tierfs gc --from STORE` lists the volumes")
		}
		return nil
	}
	r.Volume = args[0]
	switch {
	case !bucket.ValidName(r.Volume):
		return fmt.Errorf("%q is not a valid volume name; `tierfs gc --from STORE` lists the volumes", r.Volume)
	case r.gone != "" && r.gone != r.Volume:
		return fmt.Errorf("--volume-is-gone names %s, but the volume is %s; if that volume is permanently gone, use --volume-is-gone %[2]s", r.gone, r.Volume)
	}
	return nil
}

// showSteps makes the options show a progress bar, and returns it.
func (r *gcRequest) showSteps(o *gc.Options) *progressbar.ProgressBar {
	bar := report.NewBar(r.p.stderr, "reading", progressbar.OptionShowBytes(false), progressbar.OptionShowCount())
	o.Progress = func(step string, done, total int64) {
		bar.Describe(step)
		report.ShowProgress(bar, done, max(total, done+1))
	}
	return bar
}

func (r *gcRequest) list(ctx context.Context, o gc.Options, location string) error {
	bar := r.showSteps(&o)
	volumes, err := gc.List(ctx, o)
	if err = errors.Join(err, bar.Clear()); err != nil {
		return err
	}
	if len(volumes) == 0 {
		return catalog.NoVolumesError(location, o.Prefix)
	}
	return report.GCList(r.p.stdout, location, volumes, r.p.advice)
}

// remove shows the objects of the volume, and deletes them if the request has --yes.
func (r *gcRequest) remove(ctx context.Context, o gc.Options, location string) error {
	bar := r.showSteps(&o)
	stopCountdown := func() {}
	o.Waiting = func(uploads int, until time.Time) {
		report.GCWaiting(r.p.stderr, uploads, until)
		stopCountdown = report.StartCountdown(r.p.stderr, report.IsTerminal(r.p.stderr), until)
	}
	showStep := o.Progress
	o.Progress = func(step string, done, total int64) {
		stopCountdown()
		showStep(step, done, total)
	}

	show := func(plan *gc.Plan) {
		_ = bar.Clear() // an error means that the terminal is gone
		fmt.Fprintf(r.p.stdout, "store: %s\n", location)
		report.GCPlan(r.p.stdout, plan)
	}
	plan, shared, err := gc.Remove(ctx, o, gc.Request{Target: r.Target, Location: location, Delete: r.yes, Show: show, ConfirmGone: r.confirmGone})
	stopCountdown()
	if err = errors.Join(err, bar.Clear()); err != nil {
		return err
	}
	if !r.yes {
		fmt.Fprintln(r.p.stdout, "nothing was deleted: add --yes to delete these objects")
		return nil
	}
	fmt.Fprintf(r.p.stdout, "%s is deleted: %s, %s, and %s\n",
		plan.Subject(), human.Quantity(plan.Objects, "object"), human.Size(plan.Bytes),
		human.Quantity(int64(shared), "shared segment"))
	return nil
}

// confirmGone asks the operator to confirm that the volume's disk is permanently gone, which the
// store cannot tell. It does not ask after --volume-is-gone or --cluster-is-gone.
func (r *gcRequest) confirmGone() error {
	if r.gone != "" || r.clusterGone != "" {
		return nil
	}
	kind, id, answer, hardware := "volume", "name", r.Volume, "disk and machine"
	if r.Cluster != "" {
		kind, id, answer, hardware = "cluster", "id", r.Cluster, "disks and machines"
	}
	fmt.Fprintf(r.p.stderr, "The store cannot tell whether the %s's %s are permanently gone.\nTo delete the %[1]s's objects, type its %[3]s (%[4]s): ", kind, hardware, id, answer)
	line, err := bufio.NewReader(r.in).ReadString('\n')
	if err != nil && err != io.EOF {
		return err
	}
	if strings.TrimSpace(line) != answer {
		return human.Usage(fmt.Errorf("the %s's %s was not typed, so nothing was deleted; if "+
			"its %s are permanently gone, add --%[1]s-is-gone %[4]s", kind, id, hardware, answer))
	}
	return nil
}

// checkCluster rejects the arguments and flags that do not go with --cluster.
func (r *gcRequest) checkCluster(args []string) error {
	switch {
	case r.Cluster == "":
		return errors.New("--cluster ID is missing or empty; `tierfs status --from STORE` shows the cluster ids")
	case len(args) > 0 || r.Earlier:
		return errors.New("--cluster selects all volumes of a cluster, and cannot be used with VOLUME or --earlier")
	case r.gone != "":
		return errors.New("--volume-is-gone confirms only one volume; with --cluster, use --cluster-is-gone")
	case r.clusterGone != "" && r.clusterGone != r.Cluster:
		return fmt.Errorf("--cluster-is-gone names %s, but the cluster is %s; if that cluster is permanently gone, use --cluster-is-gone %[2]s", r.clusterGone, r.Cluster)
	}
	return nil
}
