package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/internal/base/exitcode"
	"github.com/tierfs/tierfs/internal/format/backing"
)

func (p *program) takeOwnershipCommand() *cobra.Command {
	var what admin.OwnRequest
	cmd := p.onMountPoint("take-ownership [MOUNTPOINT]", "Make a mount the owner of its volume after an ownership conflict",
		func(ctx context.Context, c *admin.Client) error { return p.takeOwnership(ctx, c, os.Stdin, what) })
	cmd.Long = `Make this mount the owner of its volume while the broker runs. A volume is one log directory as the
store knows it. A mount that does not own its volume serves reads and writes, but does not upload,
evict or delete; "tierfs status" says why.

The previous owner stops uploading, so make sure that it is permanently gone. If the mount has a
different prefix than the volume, this command forks the volume instead, which cannot be undone.

To confirm, type the volume's name or pass it with --volume.`
	cmd.Example = `  # Take ownership after moving the disk to another machine
  tierfs take-ownership /var/lib/kafka

  # Confirm without a prompt
  tierfs take-ownership --volume kafka-1 /var/lib/kafka`
	cmd.Flags().StringVar(&what.Volume, "volume", "", "confirm with the volume's `NAME`, as \"tierfs status\" shows it")
	cmd.Flags().BoolVar(&what.Lost, "lost", false, "continue even if the evicted segments are missing from the store, and accept their loss")
	return cmd
}

func (p *program) takeOwnership(ctx context.Context, c *admin.Client, in io.Reader, what admin.OwnRequest) error {
	before, err := c.Status(ctx, false)
	if err != nil {
		return err
	}
	if before.Owner {
		fmt.Fprintf(p.stdout, "%s already owns volume %s\n", before.Mountpoint, before.VolumeName)
		return nil
	}
	if what.Volume == "" {
		fmt.Fprintf(p.stderr, "%s: %s\n", before.Mountpoint, before.OwnerWhy)
		if reportsWrongLocation(before.OwnerWhy) && strings.Contains(before.OwnerWhy, "fork") {
			fmt.Fprintf(p.stderr, "With another prefix, or a store that has no copy of the volume, this command forks the volume, "+
				"even if this disk is the original. %s\n", forkWarning)
		}
		fmt.Fprintf(p.stderr, "To make this mount the owner anyway, type the volume's name (%s): ", before.VolumeName)
		line, err := bufio.NewReader(in).ReadString('\n')
		what.Volume = strings.TrimSpace(line)
		if what.Volume == "" {
			if err != nil && err != io.EOF {
				return err
			}
			return exitcode.Usage(fmt.Errorf("%s: no name was typed; give it with --volume %s", before.Mountpoint, before.VolumeName))
		}
	}
	if err := c.TakeOwnership(ctx, what); err != nil {
		return fmt.Errorf("%s: %w", before.Mountpoint, err)
	}
	fmt.Fprintf(p.stdout, "%s now owns volume %s\n", before.Mountpoint, before.VolumeName)
	after, err := c.Status(ctx, false)
	if err != nil {
		return fmt.Errorf("%s: find out whether the volume was forked: %w", before.Mountpoint, err)
	}
	if after.Volume != before.Volume { // only a fork changes the id
		fmt.Fprintf(p.stdout, "The volume was forked: it is now a separate volume at %s. %s\n", after.Store.Location, forkWarning)
	}
	return nil
}

const forkWarning = "A fork cannot be undone. Its evicted segments still depend on the objects under the old prefix: " +
	"keep those until `tierfs rehydrate --off` has finished."

// reportsWrongLocation reports whether a daemon's message contains [backing.ErrLocation], in the
// current wording or in that of an older daemon.
func reportsWrongLocation(message string) bool {
	const olderWording = "the settings name another location than the volume's"
	return strings.Contains(message, backing.ErrLocation.Error()) || strings.Contains(message, olderWording)
}
