package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/settings"
	"github.com/tierfs/tierfs/mountinfo"
)

func (p *program) unmountCommand() *cobra.Command {
	cmd := p.onWhole("unmount [MOUNTPOINT]", "Unmount, and wait for the daemon to exit", p.unmount)
	cmd.Long = `Unmount, and wait for the daemon to exit. Stop the broker first: if a process uses the mount, the
command fails and names that process.

If segments are evicted, the broker cannot use the directory until the next mount. To run the
broker without tierfs, run "tierfs rehydrate --off" before unmounting.`
	cmd.Example = `  # Unmount after stopping the broker
  tierfs unmount /var/lib/kafka`
	return cmd
}

// unmount unmounts, and warns if evicted segments keep the broker from using the directory.
func (p *program) unmount(ctx context.Context, c *admin.Client) error {
	s, err := c.Status(ctx, false)
	if err != nil {
		return err
	}
	if err := c.Unmount(ctx); err != nil {
		if m, _, findErr := mountinfo.Find("."); errors.Is(err, admin.ErrBusy) && findErr == nil && m.Point == s.Mountpoint {
			return fmt.Errorf("%s: %w: your current directory is inside the mount; cd out of it first", s.Mountpoint, admin.ErrBusy)
		}
		return err
	}
	fmt.Fprintf(p.stdout, "unmounted %s\n", s.Mountpoint)
	if n := s.Segments["remote"]; n > 0 {
		p.warn(fmt.Sprintf("%s stays locked until the next mount, because it has %s; "+
			"to run without tierfs, mount it and run `tierfs rehydrate --off`", s.Source, human.Quantity(n, "evicted segment")))
	}
	return nil
}

func (p *program) pauseCommand() *cobra.Command {
	cmd := p.onWhole("pause [MOUNTPOINT]", "Pause uploads, evictions and deletions",
		func(ctx context.Context, c *admin.Client) error { return p.setPaused(ctx, c, true) })
	cmd.Long = `Pause uploads, evictions and deletions in the store until "tierfs resume". The broker continues to
read and write, so the disk fills up in the meantime. The pause survives a daemon crash and an
upgrade, but not an unmount.`
	cmd.Example = `  # Pause during maintenance of the store
  tierfs pause /var/lib/kafka`
	return cmd
}

func (p *program) resumeCommand() *cobra.Command {
	cmd := p.onWhole("resume [MOUNTPOINT]", "Resume uploads, evictions and deletions",
		func(ctx context.Context, c *admin.Client) error { return p.setPaused(ctx, c, false) })
	cmd.Long = `Resume the uploads, evictions and deletions that "tierfs pause" has paused.`
	cmd.Example = `  # Resume after maintenance of the store
  tierfs resume /var/lib/kafka`
	return cmd
}

func (p *program) setPaused(ctx context.Context, c *admin.Client, paused bool) error {
	before, err := c.Status(ctx, false)
	if err != nil {
		return err
	}
	if err := c.Pause(ctx, paused); err != nil {
		return err
	}
	var done string
	switch {
	case paused && before.Paused:
		done = "already paused"
	case paused:
		done = "paused uploads, evictions and deletions; reads and writes continue"
	case before.Paused:
		done = "resumed uploads, evictions and deletions"
	default:
		done = "not paused, so there is nothing to resume"
	}
	fmt.Fprintf(p.stdout, "%s: %s\n", before.Mountpoint, done)
	return nil
}

func printJSON(w io.Writer, v any) error {
	out := json.NewEncoder(w)
	out.SetIndent("", "  ")
	return out.Encode(v)
}

// lacksUnit reports whether a size or a rate is only a number.
func lacksUnit(value string) bool {
	return strings.Trim(strings.TrimSuffix(value, "/s"), "0123456789._, ") == ""
}

// checkTopic fails if the mount has no topic of that name. It only warns if a pattern with wildcards
// matches nothing, because a script can run before its topics are created.
func (p *program) checkTopic(ctx context.Context, c *admin.Client, pattern string) error {
	if pattern == "" {
		return nil
	}
	s, err := c.Status(ctx, true)
	if err != nil {
		return err
	}
	var topics []string
	for _, t := range s.Topics {
		topics = append(topics, t.Name)
	}
	if settings.AnyMatches(pattern, topics) {
		return nil
	}
	err = settings.NoTopicError(s.Mountpoint, pattern, topics)
	if !strings.ContainsAny(pattern, "*?") {
		return err
	}
	p.warn(err.Error())
	return nil
}

// warn prints a warning that does not change the exit status.
func (p *program) warn(text string) { fmt.Fprintln(p.stderr, "tierfs: warning: "+text) }
