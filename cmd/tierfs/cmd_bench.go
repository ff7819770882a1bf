package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/cmd/tierfs/bench"
	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/human"
)

const benchLong = `Bench measures how fast tierfs reads evicted data from a store. It uploads Kafka segments of a
scratch volume to a scratch prefix below STORE, and runs fio on them: a sequential scan, and random
reads of 4 KiB and 1 MiB at several queue depths. Each job runs cold, from the chunk cache and on
local segments, next to raw GETs of the same objects. It then measures the ingest that the store
sustains, with one and with upload.concurrency connections. A run takes about two minutes, uploads
about three times --size, and downloads up to about five times --size. It requires root and fio.

Bench takes the endpoint, the credentials and the upload, fetch and cache tuning from the settings,
and ignores all other settings. Without STORE, it uses the store in the settings. It deletes the
scratch prefix and the scratch directory at the end, also after Ctrl-C.

The exit status is 1 if the request counts show that a cold read was not cold, or that a cached or
local read reached the store. It is also 1 if a busy machine made those reads slower than the cold
ones. docs/reference/measuring.md explains the figures and the fio job files.`

const benchExample = `  # Measure cold reads from a bucket
  tierfs bench s3://my-bucket/kafka

  # Take the cached and local figures on another disk, with more data
  tierfs bench --dir /mnt/nvme --size 2GiB s3://my-bucket/kafka

  # Try other tuning, and keep the figures
  tierfs bench --fetch-concurrency 128 --iodepth 16,128 --json s3://my-bucket/kafka > bench.json`

func benchCommand(p *program) *cobra.Command {
	cmd := &cobra.Command{
		Use: "bench [STORE]", Short: "Measure cold reads from a store with fio, and the ingest that it sustains",
		Long: benchLong, Example: benchExample, Args: between(0, 1),
	}
	flags := addSettingFlags(cmd)
	hideUnusedFlags(cmd, "store", "layout", "take-ownership")
	o := bench.Options{Binary: "/proc/self/exe", Environ: p.environ}
	amount := cmd.Flags().String("size", human.Size(bench.DefaultSize), "`SIZE` of the data to upload")
	cmd.Flags().StringVar(&o.Dir, "dir", "", "`DIR` for the scratch directory; the cached and local rows measure its disk (default $TMPDIR or /var/tmp)")
	cmd.Flags().IntSliceVar(&o.Depths, "iodepth", bench.DefaultDepths(), "queue `DEPTHS` of the random jobs")
	cmd.Flags().DurationVar(&o.Runtime, "runtime", bench.DefaultRuntime, "maximum `DURATION` of each cold random job")
	asJSON := cmd.Flags().Bool("json", false, "print JSON")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if len(args) > 0 && (cmd.Flags().Changed("store") || cmd.Flags().Changed("from")) {
			return human.Usage(errors.New("both STORE and a flag (--store or --from) name a store; remove one of them"))
		}
		bytes, err := config.ParseBytes(*amount)
		if err == nil && lacksUnit(*amount) {
			err = errors.New("has no unit")
		}
		if err != nil {
			return human.Usage(fmt.Errorf("--size %q %w; write it like 512MiB", *amount, err))
		}
		o.Size = int64(bytes)
		o.Dir = cmp.Or(o.Dir, os.Getenv("TMPDIR"), "/var/tmp")
		o.Settings, err = p.storeSettings(flags, args)
		if err != nil {
			return err
		}
		plan, err := bench.NewPlan(o, storeconn.URL)
		if errors.Is(err, bench.ErrOptions) {
			return human.Usage(err)
		} else if err != nil {
			return err
		}
		return interruptible(cmd.Context(), func(ctx context.Context) error { return p.bench(ctx, plan, *asJSON) })
	}
	return cmd
}

// bench runs a plan. A hangup or a closed pipe cancels the run, so that it still cleans up.
func (p *program) bench(ctx context.Context, plan *bench.Plan, asJSON bool) error {
	if !signal.Ignored(unix.SIGHUP) { // as under nohup
		var stop func()
		ctx, stop = signal.NotifyContext(ctx, unix.SIGHUP)
		defer stop()
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	brokenPipes := make(chan os.Signal, 1) // while it is registered, a write fails instead of ending the process
	signal.Notify(brokenPipes, unix.SIGPIPE)
	defer signal.Stop(brokenPipes)
	if err := plan.Print(p.stderr); err != nil {
		return err
	}
	result, err := plan.Run(ctx, func(step string) {
		if _, err := fmt.Fprintln(p.stderr, "progress: "+step); err != nil {
			cancel(err)
		}
	})
	switch {
	case len(result.Results) == 0:
		return err
	case asJSON:
		return errors.Join(err, report.JSON(p.stdout, result))
	}
	return errors.Join(err, result.Print(p.stdout))
}
