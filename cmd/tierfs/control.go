package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/config"
)

func (p *program) unmountCommand() *cobra.Command {
	return p.onWhole("unmount MOUNTPOINT", "Unmount if nobody uses it, and wait for the daemon's end",
		p.unmount)
}

// unmount unmounts, and warns if evicted segments keep the broker from using the directory.
func (p *program) unmount(ctx context.Context, c *admin.Client) error {
	s, err := c.Status(ctx, false)
	if err != nil {
		return err
	}
	if err := c.Unmount(ctx); err != nil {
		return err
	}
	if n := s.Segments["remote"]; n > 0 {
		p.warn(fmt.Sprintf("%s stays closed to the broker until the next mount, because %d segments are only in the store; "+
			"to run without tierfs, mount it and run `tierfs rehydrate --off`", s.Source, n))
	}
	return nil
}

func (p *program) pauseCommand() *cobra.Command {
	return p.onWhole("pause MOUNTPOINT", "Stop uploads, evictions and deletions; reads go on",
		func(ctx context.Context, c *admin.Client) error { return c.Pause(ctx, true) })
}

func (p *program) resumeCommand() *cobra.Command {
	return p.onWhole("resume MOUNTPOINT", "Let uploads, evictions and deletions go on",
		func(ctx context.Context, c *admin.Client) error { return c.Pause(ctx, false) })
}

func (p *program) lsCommand() *cobra.Command {
	var asJSON bool
	cmd := p.onMount("ls MOUNTPOINT/PARTITION", "List a partition's segments: where each is, and why it stays",
		func(ctx context.Context, c *admin.Client, path, below string) error {
			if below == "" {
				return usage(fmt.Errorf("%s: is the mount point; name a partition below it", path))
			}
			list, err := c.Segments(ctx, below)
			if err != nil {
				return err
			}
			addGathered(path, list)
			if asJSON {
				return printJSON(p.stdout, list)
			}
			return printSegments(p.stdout, list)
		})
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func printJSON(w io.Writer, v any) error {
	out := json.NewEncoder(w)
	out.SetIndent("", "  ")
	return out.Encode(v)
}

func size(n int64) string { return humanize.IBytes(uint64(max(n, 0))) }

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
	if anyMatches(pattern, topics) {
		return nil
	}
	err = noTopic(s.Mountpoint, pattern, topics)
	if !strings.ContainsAny(pattern, "*?") {
		return err
	}
	p.warn(err.Error())
	return nil
}

func noTopic(mountpoint, pattern string, topics []string) error {
	problem := withAdvice(fmt.Sprintf("no topic matches %q", pattern), config.SuggestPattern(pattern, topics))
	return fmt.Errorf("%s: %s; `tierfs status --topics` lists them", mountpoint, problem)
}

// warn prints a warning that does not change the exit status.
func (p *program) warn(text string) { fmt.Fprintln(p.stderr, "tierfs: warning: "+text) }
