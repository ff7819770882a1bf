package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/cmd/tierfs/ctl"
	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
	"github.com/tierfs/tierfs/metrics/health"
)

// mountArgument returns args[0], or the mount point of the only tierfs mount if args is empty. In
// that case it names the mount on stderr. No mount, or several, is a usage error that lists them.
//
// Every command that takes a running mount uses it, directly or through onMountPath: write
// [MOUNTPOINT] in Use, accept no arguments, and call it in RunE. That includes check and seed.
func (p *program) mountArgument(args []string) (string, error) {
	if len(args) > 0 {
		return args[0], nil
	}
	point, err := p.onlyMount()
	if err != nil {
		return "", human.Usage(err)
	}
	fmt.Fprintf(p.stderr, "using the mount %s\n", point)
	return point, nil
}

// onlyMount returns the mount point of the only tierfs mount. It prints nothing.
func (p *program) onlyMount() (string, error) {
	if p.mountTable == nil {
		return ctl.Only(nil)
	}
	table, err := p.mountTable()
	if err != nil {
		return "", err
	}
	return ctl.Only(table)
}

// completeMounts offers the tierfs mount points to a shell that completes a command's argument.
func completeMounts(_ *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	table, err := mountinfo.Mounts()
	if err != nil || len(args) > 0 {
		return nil, cobra.ShellCompDirectiveDefault
	}
	return ctl.Points(table), cobra.ShellCompDirectiveDefault
}

// onMountPath returns a command whose optional argument is a path in a mount; see mountArgument.
func (p *program) onMountPath(use, short string, f func(ctx context.Context, path string) error) *cobra.Command {
	return &cobra.Command{
		Use:               use,
		Short:             short,
		Args:              between(0, 1),
		ValidArgsFunction: completeMounts,
		RunE: func(cmd *cobra.Command, args []string) error {
			path, err := p.mountArgument(args)
			if err != nil {
				return err
			}
			return interruptible(cmd.Context(), func(ctx context.Context) error { return f(ctx, path) })
		},
	}
}

// adviseFor takes the values for suggested commands from a mount. If the daemon does not respond, the
// placeholders remain.
func (p *program) adviseFor(ctx context.Context, client *admin.Client) {
	if s, err := client.Status(ctx, false); err == nil {
		p.advice = health.Advice(&s)
	}
}

// onMountPoint returns a command that talks to the daemon of a whole mount. It refuses a path below
// the mount point.
func (p *program) onMountPoint(use, short string, f func(ctx context.Context, c *admin.Client) error) *cobra.Command {
	var cmd *cobra.Command
	cmd = p.onMountPath(use, short, func(ctx context.Context, point string) error {
		client, err := ctl.Connect(p.runDir, point)
		switch {
		case errors.Is(err, ctl.ErrInsideMount) && cmd.Flags().Lookup("topic") != nil:
			return fmt.Errorf("%w, and select a topic with --topic", err)
		case err != nil:
			return err
		}
		return f(ctx, client)
	})
	return cmd
}
