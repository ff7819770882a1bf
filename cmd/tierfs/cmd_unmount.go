package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/internal/base/deadmount"
	"github.com/tierfs/tierfs/internal/base/human"
	"github.com/tierfs/tierfs/internal/cli/mountctl"
)

func (p *program) unmountCommand() *cobra.Command {
	var force bool
	cmd := p.onMountPoint("unmount [MOUNTPOINT]", "Unmount, and wait for the daemon to exit",
		func(ctx context.Context, c *admin.Client) error { return p.unmount(ctx, c, force) })
	cmd.Flags().BoolVar(&force, "force", false, "unmount despite the error identity-lost, and discard the encryption key in memory")
	cmd.RunE = p.orRemoveDeadMount(cmd.RunE)
	cmd.Long = `Unmount, and wait for the daemon to exit. Stop the broker first: if a process uses the mount, the
command fails and names that process.

If segments are evicted, the broker cannot use the directory until the next mount. To run the
broker without tierfs, run "tierfs rehydrate --off" before unmounting.

While "tierfs status" reports the error identity-lost, the command refuses to unmount, because the
daemon may have the last copy of the encryption key. Put the identity back, or run
"tierfs keys rescue". With --force, the command unmounts and discards the key.

The command also removes a dead mount, whose tierfs processes were killed.

For a read-only mount, give MOUNTPOINT. The command then does not wait for the mount's process.`
	cmd.RunE = p.orUnmountReadOnly(cmd.RunE)
	cmd.Example = `  # Unmount after stopping the broker
  tierfs unmount /var/lib/kafka`
	return cmd
}

// unmount unmounts, and warns if evicted segments keep the broker from using the directory.
func (p *program) unmount(ctx context.Context, c *admin.Client, force bool) error {
	s, err := mountctl.Unmount(ctx, c, force)
	if err != nil {
		return err
	}
	fmt.Fprintf(p.stdout, "unmounted %s\n", s.Mountpoint)
	if n := s.Segments["remote"]; n > 0 {
		p.warn(fmt.Sprintf("%s stays locked until the next mount, because it has %s; "+
			"to run without tierfs, mount it and run `tierfs rehydrate --off`", s.Source, human.Quantity(n, "evicted segment")))
	}
	return nil
}

// orRemoveDeadMount makes `tierfs unmount` work on a dead mount, which has no daemon to ask.
func (p *program) orRemoveDeadMount(run func(*cobra.Command, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		point, err := p.mountArgument(args)
		if err != nil {
			return err
		}
		failed := run(cmd, []string{point})
		if failed == nil || errors.Is(failed, admin.ErrBusy) || errors.Is(failed, mountctl.ErrLastKey) {
			return failed
		}
		if removed, err := deadmount.Remove(point); !removed {
			return errors.Join(failed, err)
		}
		fmt.Fprintf(p.stdout, "removed the dead mount on %s\n", point)
		p.warn(point + " stays locked until the next mount; stop the broker if it is still running")
		return nil
	}
}
