package main

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/fs/pagecache"
	"github.com/tierfs/tierfs/internal/daemon"
	"github.com/tierfs/tierfs/internal/daemon/process"
)

// daemonCommand returns the hidden command that a supervisor starts.
func daemonCommand(p *program) *cobra.Command {
	var check bool
	cmd := &cobra.Command{
		Use: "daemon", Hidden: true, Args: between(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if check {
				return process.CheckTakeover()
			}
			return process.Serve(cmd.Context(), p.daemonOptions())
		},
	}
	cmd.Flags().Bool("handed-over", false, "marks a daemon that its predecessor has executed in place")
	cmd.Flags().BoolVar(&check, "check", false, "only check whether this binary can take the mount over")
	return cmd
}

// supervisorCommand returns the hidden command that a daemon starts when its supervisor has died.
func supervisorCommand(p *program) *cobra.Command {
	return &cobra.Command{
		Use: "holder", Hidden: true, Args: between(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error { return process.Supervise(cmd.Context(), p.daemonOptions()) },
	}
}

// flusherCommand returns the hidden command that runs the helper process of package pagecache.
func flusherCommand(p *program) *cobra.Command {
	return &cobra.Command{
		Use: pagecache.Command, Hidden: true, Args: between(0, 0),
		RunE: func(*cobra.Command, []string) error { return pagecache.Serve(os.Stdin, p.stdout) },
	}
}

// daemonOptions returns the environment of a process that serves or supervises a mount.
func (p *program) daemonOptions() process.Options {
	name, _ := buildVersion()
	return process.Options{
		Version: name, RunDir: p.runDir, Environ: p.environ, Stderr: p.stderr, Starter: &p.starter, Start: daemon.Start,
	}
}
