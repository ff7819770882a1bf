package main

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/process"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/human"
)

func mountCommand(p *program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "mount [STORE] [DIR [MOUNTPOINT]]",
		Short: "Mount tierfs over a broker's log directory",
		Long: `Mount tierfs over DIR, the log directory of a stopped broker, and serve it until SIGTERM. Then start
the broker with its usual configuration. Mounting needs root.

DIR remains the backing directory for local data. With MOUNTPOINT, the broker sees it there instead.

Name the store with --store, in the settings file, or as an argument. Unlike rclone and
mountpoint-s3, tierfs does not show the bucket's objects: the mount shows the files of DIR. To
rebuild a directory from a store, use "tierfs restore".

"tierfs mount --read-only --from STORE MOUNTPOINT" is another kind of mount. It shows the uploaded
segments of all partitions in a store, needs neither a broker nor root, and never writes to the
store. Its exit status is 1 if a read has failed. See docs/read-bucket.md.`,
		Example: `  # Mount in the foreground, as a service does
  tierfs mount --store s3://my-bucket/kafka /var/lib/kafka

  # Give the store first, and return when the mount is ready
  tierfs mount --background s3://my-bucket/kafka /var/lib/kafka

  # Use an S3-compatible server
  tierfs mount --store s3://my-bucket/kafka --store-s3-endpoint http://localhost:9000 /var/lib/kafka

  # Show the partitions in a store, without a broker
  tierfs mount --read-only --from s3://my-bucket/kafka archive`,
		Args: func(cmd *cobra.Command, args []string) error {
			return between(0, 2)(cmd, slices.DeleteFunc(slices.Clone(args), storeScheme.MatchString))
		},
	}
	flags := addSettingFlags(cmd)
	var detach bool
	cmd.Flags().BoolVar(&detach, backgroundFlag, false, "return when the mount is ready, and keep it running; it logs to the journal or to log.file")
	readOnly := addReadOnlyFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := readOnly.checkFlags(cmd); err != nil {
			return human.Usage(err)
		}
		if readOnly.enabled {
			return p.mountReadOnly(cmd.Context(), flags, readOnly, args, detach)
		}
		if err := flags.addMountArguments(args); err != nil {
			return human.Usage(err)
		}
		if detach {
			return p.mountInBackground(cmd.Context(), flags.input(p))
		}
		return process.Mount(cmd.Context(), flags.input(p), p.daemonOptions())
	}
	return cmd
}

// storeScheme matches an argument that is the URL of a store rather than a directory.
var storeScheme = regexp.MustCompile(`^(fs:|[A-Za-z][A-Za-z0-9]*://)`)

// addMountArguments turns the arguments of `tierfs mount` into settings.
func (f *settingFlags) addMountArguments(args []string) error {
	paths := []config.Setting{{Path: "mount.source", Where: "DIR"}, {Path: "mount.mountpoint", Where: "MOUNTPOINT"}}
	for _, arg := range args {
		if !storeScheme.MatchString(arg) {
			paths[0].Value = arg
			f.settings = append(f.settings, paths[0])
			paths = paths[1:]
		} else if err := (&urlFlag{&f.settings, storeArgument}).Set(arg); err != nil {
			return err
		}
	}
	return checkOneStore(f.settings)
}

// backgroundFlag is the flag of `tierfs mount` that selects mountInBackground.
const backgroundFlag = "background"

// withoutFlag removes a boolean flag from a command line.
func withoutFlag(args []string, name string) []string {
	end := slices.Index(args, "--") // no flags follow it
	if end < 0 {
		end = len(args)
	}
	flags := slices.DeleteFunc(slices.Clone(args[:end]), func(arg string) bool {
		before, _, _ := strings.Cut(arg, "=")
		return before == "--"+name
	})
	return append(flags, args[end:]...)
}

// inBackground returns this command line without --background.
func (p *program) inBackground() process.BackgroundCommand {
	return process.BackgroundCommand{Args: withoutFlag(p.args, backgroundFlag), Environ: p.environ, Stderr: p.stderr}
}

// mountInBackground returns when the mount serves reads, or with the reason and the exit status of
// a failure. SIGTERM and Ctrl-C abort the startup.
func (p *program) mountInBackground(ctx context.Context, in config.Input) error {
	c, err := settings.Load(in)
	if err != nil {
		return err
	}
	m := process.BackgroundMount{
		BackgroundCommand: p.inBackground(), RunDir: p.runDir, ForMount8: p.forMount8, Warn: p.warn,
		Mounted: func(point string) {
			fmt.Fprintf(p.stdout, "mounted %s with the store %s\n", point, storeconn.URL(c))
		},
	}
	return interruptible(ctx, func(ctx context.Context) error { return m.Run(ctx, c) })
}
