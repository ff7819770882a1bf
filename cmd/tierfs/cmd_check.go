package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"

	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/daemon/volumeops"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/check"
	"github.com/tierfs/tierfs/internal/recovery/check/drill"
)

// checkOptions are the flags of `tierfs check` that are not part of the request.
type checkOptions struct {
	all  bool // print every finding
	json bool // print the lines of the control socket
	// repair enables the repairs that lose no data.
	repair bool
}

func checkCommand(p *program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check [DIR | --from STORE]",
		Short: "Find damaged or missing data, or test whether a store could be attached",
		Long: `Check compares a broker's data directory with the store. It verifies the marker file of each
uploaded segment, and that each object exists and has the right size. With --deep it also reads all
sealed segments and downloads all objects to verify their checksums.

DIR may be mounted or unmounted, and can be omitted if there is exactly one mount. A mounted
directory is checked by its daemon, with the mount's settings, while the broker keeps running. For
an unmounted directory, name the store with --store or --config.

Each finding names the file, the problem and the fix. Only --repair changes anything, but a mount
evicts a segment that --deep finds corrupt to its intact object. The exit status is 1 if there are
findings.

With --from and without DIR, check is a drill: it says whether "tierfs attach" could recover every
topic in the store with these credentials and this identity, and up to which time. It needs no
cluster, and only reads the store. It opens each object, and with --deep verifies every byte. The
exit status is 1 unless all selected topics could be attached completely. See docs/backup.md.`,
		Example: `  # Check a running mount
  tierfs check /var/lib/kafka

  # Also verify every byte, and list all findings
  tierfs check --deep --all /var/lib/kafka

  # Repair damaged and removed segments under a running broker
  tierfs check --repair /var/lib/kafka

  # Repair an unmounted directory
  tierfs check --repair --store s3://my-bucket/kafka /var/lib/kafka

  # Test the backup from any machine
  tierfs check --from s3://my-bucket/kafka`,
		Args:              between(0, 1),
		ValidArgsFunction: completeMounts,
	}
	flags := addSettingFlags(cmd)
	hideUnusedFlags(cmd, "take-ownership")
	var what admin.CheckRequest
	var show checkOptions
	var topics config.TopicFilter
	var keepLocal, keepObject []string
	from := cmd.Flags().Lookup("from")
	from.Hidden = false
	from.Usage = "without DIR, test whether the topics in this store could be attached; with DIR, the same as --store"
	addTopicFlag(cmd.Flags(), &topics, "with --from and without DIR, check only the topics that match `GLOB`")
	cluster := cmd.Flags().String("cluster", "", "with --from and without DIR, check only the cluster with this `ID`")
	cmd.Flags().BoolVar(&what.Deep, "deep", false, "also read and verify every byte of the sealed segments and the objects")
	cmd.Flags().BoolVar(&show.all, "all", false, fmt.Sprintf("print every finding, not only the first %d of each kind", report.FindingsPerKind))
	cmd.Flags().BoolVar(&show.json, "json", false, "print JSON: one line for each finding, and one for the result; for a drill, one object")
	cmd.Flags().BoolVar(&show.repair, "repair", false, "make the repairs that lose no data, and list them; some need an unmounted directory")
	cmd.Flags().StringArrayVar(&keepLocal, "keep-local", nil,
		"with --repair, accept the change or the removal of the damaged segment `FILE` in DIR, and set its object aside; may be repeated")
	cmd.Flags().StringArrayVar(&keepObject, "keep-object", nil,
		"with --repair, replace the damaged segment `FILE` in DIR by its object, and set the file aside; may be repeated")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		decides := len(keepLocal)+len(keepObject) > 0
		if decides && !show.repair {
			return human.Usage(errors.New("--keep-local and --keep-object need --repair"))
		}
		if decides && len(args) == 0 {
			return human.Usage(errors.New("--keep-local and --keep-object need DIR, the unmounted directory"))
		}
		if len(args) == 0 && from.Changed {
			return p.runDrill(cmd, flags, drill.Options{Cluster: *cluster, Topics: topics, Deep: what.Deep}, show.json)
		}
		if len(topics) > 0 || *cluster != "" {
			return human.Usage(errors.New("--topic and --cluster need --from STORE without DIR; a directory is always checked as a whole"))
		}
		dir, err := p.mountArgument(args)
		if err != nil {
			return err
		}
		decisions, err := decisionsIn(dir, keepLocal, keepObject)
		if err != nil {
			return human.Usage(err)
		}
		return interruptible(cmd.Context(), func(ctx context.Context) error {
			return p.check(ctx, flags, dir, what, show, decisions)
		})
	}
	return cmd
}

// decisionsIn returns one decision for each named file, with its path relative to dir.
func decisionsIn(dir string, keepLocal, keepObject []string) (decisions []check.Decision, err error) {
	dir, _ = filepath.Abs(dir) // after an error, the paths stay absolute, and are refused
	for i, file := range slices.Concat(keepLocal, keepObject) {
		if below, err := filepath.Rel(dir, file); err == nil {
			file = below
		}

		d := check.Decision{File: filepath.Clean(file), KeepObject: i >= len(keepLocal)}
		if slices.Contains(decisions, check.Decision{File: d.File, KeepObject: !d.KeepObject}) {
			return nil, fmt.Errorf("%s is named by both --keep-local and --keep-object; choose one", d.File)
		}
		if !slices.Contains(decisions, d) {
			decisions = append(decisions, d)
		}
	}
	return decisions, nil
}

// check prints the findings and repairs as they are made, and then the result.
func (p *program) check(ctx context.Context, flags *settingFlags, dir string, what admin.CheckRequest, show checkOptions, decisions []check.Decision) error {
	if !show.all && !show.json {
		what.Each = report.FindingsPerKind
	}
	bar := report.NewBar(p.stderr, "checking", progressbar.OptionShowBytes(false), progressbar.OptionShowCount())
	printEither := func(line admin.Line, text string) {
		_ = bar.Clear() // an error means that the terminal is gone
		if show.json {
			printLine(p.stdout, line)
			return
		}
		fmt.Fprintln(p.stdout, text)
	}
	found, restart := withoutRepeats(func(f admin.Finding) {
		f.Problem = p.advice.Complete(f.Problem)
		f.Remedy = p.advice.Complete(f.Remedy)
		printEither(admin.Line{Finding: &f}, fmt.Sprintf("%s: %s; %s", f.Path, f.Problem, f.Remedy))
	})
	run := volumeops.DirectoryCheck{
		CheckRequest: what, RunDir: p.runDir,
		Settings: func() (*config.Config, error) {
			return flags.load(p, config.Setting{Path: "mount.source", Value: dir, Where: "DIR"})
		},
		Mounted: func(client *admin.Client) error {
			p.adviseFor(ctx, client)
			return p.checkMountedFlags(ctx, flags, client)
		},
		Report:   found,
		Progress: func(at admin.Progress) { report.ShowProgress(bar, at.Done, at.Total) },
	}
	if show.repair {
		run.Decisions = decisions
		run.Repaired = func(r admin.Repair) { printEither(admin.Line{Repaired: &r}, r.Path+": repaired: "+r.Done) }
	}
	result, err := acrossTakeovers(p, bar, func() (admin.CheckResult, error) {
		restart()
		return run.Run(ctx, dir)
	})
	if err = errors.Join(err, bar.Exit()); err != nil {
		return err
	}
	if show.json {
		printLine(p.stdout, admin.Line{Checked: &result})
	} else {
		report.Checked(p.advice.Writer(p.stdout), result, show.all, show.repair)
	}
	if result.Findings > 0 {
		return errFound
	}
	return nil
}

// printLine prints one JSON value on a line.
func printLine(w io.Writer, l admin.Line) {
	_ = json.NewEncoder(w).Encode(l) // an error means that stdout is closed
}

// checkMountedFlags handles the setting flags of a command that the daemon carries out with the
// mount's own settings. It rejects flags that name another store, and prints a note for all others.
func (p *program) checkMountedFlags(ctx context.Context, flags *settingFlags, client *admin.Client) error {
	if flags.file == "" && len(flags.settings) == 0 {
		return nil
	}
	s, err := client.Status(ctx, false)
	if err != nil {
		return err
	}
	own, _ := buildVersion() // other versions format the store's location differently
	setsBackend := func(f config.Setting) bool { return f.Path == "store.backend" }
	if s.Version == own && slices.ContainsFunc(flags.settings, setsBackend) {
		c, err := flags.load(p)
		if err != nil {
			return err
		}
		p.advice.Dir = s.Source
		if named := storeconn.URL(c); named != s.Store.Location {
			return human.Usage(fmt.Errorf("%s is mounted with the store %s, but the flags name %s: leave them out, or unmount first", s.Mountpoint, s.Store.Location, named))
		}
	}
	fmt.Fprintf(p.stderr, "note: %s is mounted, so the mount's own settings apply (store %s), not those of the command line\n", s.Mountpoint, s.Store.Location)
	return nil
}
