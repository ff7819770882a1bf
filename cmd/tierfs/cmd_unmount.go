package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/cmd/tierfs/ctl"
	"github.com/tierfs/tierfs/internal/human"
)

func unmountCommand(p *program) *cobra.Command {
	var force bool
	cmd := p.onMountPath("unmount [MOUNTPOINT]", "Unmount, and wait for the daemon to exit",
		func(ctx context.Context, point string) error { return p.unmount(ctx, point, force) })
	cmd.Flags().BoolVar(&force, "force", false, "unmount despite the error identity-lost, and discard the encryption key in memory")
	cmd.Long = `Unmount, and wait for the daemon to exit. Stop the broker first: if a process uses the mount, the
command fails and names that process.

If segments are evicted, the broker cannot use the directory until the next mount. To run the
broker without tierfs, run "tierfs rehydrate --off" before unmounting. The unmount then deletes
the volume's objects, and exits with status 1 if any remain or if the directory stays locked.

While "tierfs status" reports the error identity-lost, the command refuses to unmount, because the
daemon may have the last copy of the encryption key. Restore the identity file, or run
"tierfs keys rescue". With --force, the command unmounts and discards the key.

The command also removes a dead mount, whose tierfs processes were killed.

For a read-only mount, give MOUNTPOINT. The command then does not wait for the mount's process.`
	cmd.Example = `  # Unmount after stopping the broker
  tierfs unmount /var/lib/kafka`
	return cmd
}

// unmount unmounts, and warns if the broker cannot use the directory afterwards.
func (p *program) unmount(ctx context.Context, point string, force bool) error {
	u, err := ctl.Unmount(ctx, p.runDir, point, force)
	if err != nil {
		return err
	}
	if u.Dead {
		fmt.Fprintf(p.stdout, "removed the dead mount on %s\n", u.Point)
		p.warn(u.Point + " stays locked until the next mount; stop the broker if it is still running")
		return u.Incomplete
	}
	fmt.Fprintf(p.stdout, "unmounted %s\n", u.Point)
	if u.Evicted > 0 {
		p.warn(fmt.Sprintf("%s stays locked until the next mount, because it has %s; "+
			"to run without tierfs, mount it and run `tierfs rehydrate --off %s`",
			u.BackingDir, human.Quantity(u.Evicted, "evicted segment"), human.ShellQuote(u.Point)))
	}
	return u.Incomplete
}
