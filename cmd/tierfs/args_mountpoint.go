package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/internal/archive/bucketfs"
	"github.com/tierfs/tierfs/internal/base/exitcode"
	"github.com/tierfs/tierfs/internal/cli/bench"
	"github.com/tierfs/tierfs/mountinfo"
)

// mountArgument returns args[0], or the mount point of the only tierfs mount if args is empty. In
// that case it names the mount on stderr. No mount, or several, is a usage error that lists them.
//
// Every command that takes a running mount uses it, directly or through onMount: write
// [MOUNTPOINT] in Use, accept no arguments, and call it in RunE. That includes check and plant.
func (p *program) mountArgument(args []string) (string, error) {
	if len(args) > 0 {
		return args[0], nil
	}
	point, err := p.onlyMount()
	if err != nil {
		return "", exitcode.Usage(err)
	}
	fmt.Fprintf(p.stderr, "using the mount %s\n", point)
	return point, nil
}

// onlyMount returns the mount point of the only tierfs mount. It prints nothing.
func (p *program) onlyMount() (string, error) {
	var points []string
	if p.mountTable != nil {
		table, err := p.mountTable()
		if err != nil {
			return "", err
		}
		points = mountPoints(table)
		if i := slices.IndexFunc(table, func(m mountinfo.Mount) bool { return m.Type == bucketfs.FSType }); i >= 0 && len(points) == 0 {
			return "", fmt.Errorf("this machine has only read-only mounts, which have no daemon; to unmount one, run `tierfs unmount %s`", table[i].Point)
		}
	}
	switch len(points) {
	case 0:
		return "", errors.New("no tierfs is mounted on this machine; see `tierfs help mount`")
	case 1:
		return points[0], nil
	}
	return "", fmt.Errorf("there are %d tierfs mounts; name one of them: %s", len(points), strings.Join(points, ", "))
}

// mountPoints returns one mount point for each tierfs mount, except the scratch mount of a
// running `tierfs bench`. A bind mount has the same source as its original, which precedes it in
// the table.
func mountPoints(table []mountinfo.Mount) (points []string) {
	seen := make(map[string]bool)
	for _, m := range table {
		if m.Type == mountinfo.FSType && !bench.IsScratchMount(m.Point) && !seen[m.Source] && !slices.Contains(points, m.Point) {
			points = append(points, m.Point)
			seen[m.Source] = true
		}
	}
	return points
}

// completeMounts offers the tierfs mount points to a shell that completes a command's argument.
func completeMounts(_ *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	table, err := mountinfo.Mounts()
	if err != nil || len(args) > 0 {
		return nil, cobra.ShellCompDirectiveDefault
	}
	return mountPoints(table), cobra.ShellCompDirectiveDefault
}

// onMount returns a command that talks to the daemon of a mount. Its optional argument is a path
// in that mount; see mountArgument.
func (p *program) onMount(use, short string, f func(ctx context.Context, c *admin.Client, path, below string) error) *cobra.Command {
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
			return interruptible(cmd.Context(), func(ctx context.Context) error {
				client, below, err := admin.Connect(p.runDir, path)
				if err != nil {
					return err
				}
				return f(ctx, client, path, below)
			})
		},
	}
}

// onMountPoint is like onMount, but for a command that applies to a whole mount. It refuses a path
// below the mount point.
func (p *program) onMountPoint(use, short string, f func(ctx context.Context, c *admin.Client) error) *cobra.Command {
	var cmd *cobra.Command
	cmd = p.onMount(use, short, func(ctx context.Context, c *admin.Client, path, below string) error {
		if below != "" {
			return exitcode.Usage(fmt.Errorf("%s is inside a mount; name the mount point itself%s", path,
				when(cmd.Flags().Lookup("topic") != nil, ", and select a topic with --topic")))
		}
		return f(ctx, c)
	})
	return cmd
}
