package main

import (
	"context"
	"log/slog"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/internal/base/container"
	"github.com/tierfs/tierfs/internal/base/exitcode"
	"github.com/tierfs/tierfs/internal/mount/logging"
)

// releaseCommand returns the hidden command of the container that starts first in a pod and stops
// last. It waits for SIGTERM, and then releases the log directories. See docs/kubernetes.md.
func releaseCommand(p *program) *cobra.Command {
	return &cobra.Command{
		Use: "release DIR...", Hidden: true, Args: cobra.MinimumNArgs(1),
		Short: "Wait for the end of a pod, then remove the dead mounts on its log directories",
		RunE: func(cmd *cobra.Command, dirs []string) error {
			pod, err := container.PodOf(p.environ)
			if err != nil {
				return exitcode.Usage(err)
			}
			return interruptible(cmd.Context(), func(ctx context.Context) error {
				log := logging.New(p.stderr, new(slog.LevelVar))
				log.Info("waiting for the end of the pod", "directories", dirs)
				<-ctx.Done()
				return pod.Release(dirs, log)
			})
		},
	}
}
