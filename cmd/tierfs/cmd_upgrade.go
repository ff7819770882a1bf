package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/internal/base/exitcode"
	"github.com/tierfs/tierfs/internal/base/human"
	"github.com/tierfs/tierfs/internal/mount/daemon"
	"github.com/tierfs/tierfs/mountinfo"
)

func (p *program) upgradeCommand() *cobra.Command {
	var all, skipKeyCheck bool
	cmd := p.onMountPoint("upgrade [MOUNTPOINT]", "Switch a running mount to this binary, without restarting the broker",
		func(ctx context.Context, c *admin.Client) error {
			binary, err := os.Readlink("/proc/self/exe")
			if err != nil {
				return err
			}
			return p.upgrade(ctx, c, binary, skipKeyCheck)
		})
	cmd.Long = `Replace the daemon of a running mount with the binary that runs this command. The broker keeps its
open files, and its requests wait during the takeover. If the new binary cannot take over, the
running version continues to serve the mount. That includes an encryption key that only the running
daemon still has. The packages run "tierfs upgrade --all" for you.`
	cmd.Example = `  # Upgrade one mount after installing a new binary
  tierfs upgrade /var/lib/kafka

  # Upgrade every mount that was started from this binary's path
  tierfs upgrade --all`
	cmd.Flags().BoolVar(&all, "all", false, "upgrade every mount whose daemon was started from this binary's path")
	cmd.Flags().BoolVar(&skipKeyCheck, "skip-key-check", false, "upgrade even if that may discard the last copy of an encryption key")
	one := cmd.Args
	oneMount := cmd.RunE
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if all && skipKeyCheck {
			return exitcode.Usage(errors.New("--skip-key-check applies to one mount; name it instead of --all"))
		}
		if all {
			return between(0, 0)(cmd, args)
		}
		return one(cmd, args)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if all {
			return interruptible(cmd.Context(), p.upgradeAll)
		}
		return oneMount(cmd, args)
	}
	return cmd
}

// takeoverTimeout is how long a new binary may take to start serving. Opening a large volume takes
// seconds.
const takeoverTimeout = 2 * time.Minute

func (p *program) upgrade(ctx context.Context, c *admin.Client, binary string, skipKeyCheck bool) error {
	request := admin.UpgradeRequest{Binary: binary}
	if skipKeyCheck {
		request.Binary = daemon.WithoutKeyCheck(binary)
	}
	before, err := c.Status(ctx, false)
	if err != nil {
		return err
	}
	began := time.Now()
	if err := c.Upgrade(ctx, request); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, takeoverTimeout)
	defer cancel()
	for {
		after, err := c.Status(ctx, false)
		switch {
		case ctx.Err() != nil:
			return fmt.Errorf("%s: the daemon does not respond after the upgrade: %w; see its log", before.Mountpoint, context.Cause(ctx))
		case err != nil || after.Takeovers == before.Takeovers:
			time.Sleep(5 * time.Millisecond) // the exec closes connections to the old binary
			continue
		case after.Binary != binary:
			return fmt.Errorf("%s: %s did not take the mount over, and %s continues to serve it; see the mount's log", after.Mountpoint, binary, after.Binary)
		}
		fmt.Fprintf(p.stdout, "%s: %s %s took over from %s %s after %s\n", after.Mountpoint, after.Binary, after.Version,
			before.Binary, before.Version, time.Since(began).Round(time.Millisecond))
		return nil
	}
}

// deletedSuffix is appended by the kernel to the path of a program whose file was replaced or
// removed.
const deletedSuffix = " (deleted)"

// upgradeAll upgrades every mount on this host whose daemon was started from the path of this
// binary. Daemons from other paths belong to other installations, and are skipped. It continues
// after a failure, and returns an error at the end.
func (p *program) upgradeAll(ctx context.Context) error {
	binary, err := os.Readlink("/proc/self/exe")
	if err != nil {
		return err
	}
	mounts, err := mountinfo.Mounts()
	if err != nil {
		return err
	}
	asked := make(map[string]bool) // bind mounts have the same source
	var failed error
	for _, m := range mounts {
		if m.Type != mountinfo.FSType || asked[m.Source] {
			continue
		}
		asked[m.Source] = true
		if err := p.upgradeIfSamePath(ctx, admin.NewClient(p.runDir, m.Source), binary); err != nil {
			fmt.Fprintf(p.stderr, "tierfs: %s: %s\n", m.Point, human.OneLine(err))
			failed = errFound
		}
	}
	return failed
}

// upgradeIfSamePath upgrades a mount if its daemon was started from the path of binary.
func (p *program) upgradeIfSamePath(ctx context.Context, c *admin.Client, binary string) error {
	ctx, cancel := context.WithTimeout(ctx, takeoverTimeout)
	defer cancel()
	s, err := c.Status(ctx, false)
	switch {
	case err != nil:
		return err
	case strings.TrimSuffix(s.Binary, deletedSuffix) != binary:
		fmt.Fprintf(p.stdout, "%s: skipped, because it runs a different binary, %s\n", s.Mountpoint, s.Binary)
		return nil
	}
	return p.upgrade(ctx, c, binary, false)
}
