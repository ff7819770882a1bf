package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/cmd/tierfs/ctl"
	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/status"
)

func takeOwnershipCommand(p *program) *cobra.Command {
	var what admin.OwnRequest
	cmd := p.onMountPoint("take-ownership [MOUNTPOINT]", "Make a mount the owner of its volume after an ownership conflict",
		func(ctx context.Context, c *admin.Client) error { return p.takeOwnership(ctx, c, what) })
	cmd.Long = `Make this mount the owner of its volume while the broker runs. A volume is one log directory as the
store knows it. A mount that does not own its volume serves reads and writes, but does not upload,
evict or delete; "tierfs status" says why.

The previous owner stops uploading, so make sure that it is permanently gone. If the mount has a
different prefix than the volume, this command forks the volume instead: the directory becomes a
new volume, separate from the original. That cannot be undone.

To confirm, type the volume's name or pass it with --volume.`
	cmd.Example = `  # Take ownership after moving the disk to another machine
  tierfs take-ownership /var/lib/kafka

  # Confirm without a prompt
  tierfs take-ownership --volume kafka-1 /var/lib/kafka`
	cmd.Flags().StringVar(&what.Volume, "volume", "", "confirm with the volume's `NAME`, as \"tierfs status\" shows it")
	cmd.Flags().BoolVar(&what.Lost, "lost", false, "continue even if the evicted segments are missing from the store, and accept their loss")
	return cmd
}

func (p *program) takeOwnership(ctx context.Context, c *admin.Client, what admin.OwnRequest) error {
	confirm := func(s status.Status, mayFork bool) (string, error) {
		return confirmOwnership(os.Stdin, p.stderr, s, mayFork)
	}
	result, err := ctl.TakeOwnership(ctx, c, what, confirm)
	switch {
	case result.Taken:
		fmt.Fprintf(p.stdout, "%s now owns volume %s\n", result.Before.Mountpoint, result.Before.VolumeName)
	case err == nil:
		fmt.Fprintf(p.stdout, "%s already owns volume %s\n", result.Before.Mountpoint, result.Before.VolumeName)
	}
	if result.ForkLocation != "" {
		fmt.Fprintf(p.stdout, "The volume was forked: it is now a separate volume at %s. %s\n", result.ForkLocation, forkWarning)
	}
	return err
}

// confirmOwnership explains the conflict, and returns the name that the operator types.
func confirmOwnership(in io.Reader, out io.Writer, s status.Status, mayFork bool) (string, error) {
	fmt.Fprintf(out, "%s: %s\n", s.Mountpoint, s.OwnerWhy)
	if mayFork {
		fmt.Fprintf(out, "With another prefix, or a store that has no copy of the volume, this command forks the volume, "+
			"even if this disk is the original. %s\n", forkWarning)
	}
	fmt.Fprintf(out, "To make this mount the owner anyway, type the volume's name (%s): ", s.VolumeName)
	line, err := bufio.NewReader(in).ReadString('\n')
	name := strings.TrimSpace(line)
	switch {
	case name != "":
		return name, nil
	case err != nil && err != io.EOF:
		return "", err
	}
	return "", human.Usage(fmt.Errorf("%s: no name was typed; give it with --volume %s", s.Mountpoint, s.VolumeName))
}

const forkWarning = "A fork cannot be undone. Its evicted segments still depend on the objects under the old prefix: " +
	"keep those until `tierfs rehydrate --off` has finished."
