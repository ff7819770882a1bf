package main

import (
	"context"
	"log/slog"
	"sync"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/internal/daemon/container"
	"github.com/tierfs/tierfs/internal/daemon/supervisor"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
	"github.com/tierfs/tierfs/internal/logging"
)

// releaseCommand returns the hidden command of the container that starts first in a pod and stops
// last. It keeps the mounts while their containers restart, and releases the log directories after
// SIGTERM. See docs/kubernetes.md.
func releaseCommand(p *program) *cobra.Command {
	return &cobra.Command{
		Use: "release DIR...", Hidden: true, Args: cobra.MinimumNArgs(1),
		Short: "Keep the mounts of a pod while tierfs restarts, and remove the dead ones at its end",
		RunE: func(cmd *cobra.Command, dirs []string) error {
			pod, err := container.PodOf(p.environ)
			if err != nil {
				return human.Usage(err)
			}
			return interruptible(cmd.Context(), func(ctx context.Context) error {
				log := logging.New(p.stderr, new(slog.LevelVar))
				var standbys sync.WaitGroup
				for _, dir := range dirs {
					startStandby(ctx, &standbys, pod, dir, log.With("mountpoint", dir))
				}

				log.Info("waiting for the end of the pod", "directories", dirs)
				<-ctx.Done()
				standbys.Wait()
				return pod.Release(dirs, log)
			})
		},
	}
}

// startStandby keeps the mount on dir until ctx ends. A failure is only logged, because the end of the
// pod still needs this process.
func startStandby(ctx context.Context, running *sync.WaitGroup, pod container.Pod, dir string, log *slog.Logger) {
	const failed = "the mount will not survive the death of its container"
	standby := &supervisor.Standby{
		Address: pod.StandbyAddress(dir), Timeout: supervisor.TakeoverTimeout, Log: log,
		Abort: func() error { return mountinfo.Abort(dir) },
	}
	if err := standby.Listen(); err != nil {
		log.Error(failed, "err", err)
		return
	}

	running.Go(func() {
		if err := standby.Run(ctx); err != nil {
			log.Error(failed, "err", err)
		}
	})
}
