package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/holder"
	"github.com/tierfs/tierfs/internal/health"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/preflight"
	"github.com/tierfs/tierfs/internal/storeconn"
	"github.com/tierfs/tierfs/mountinfo"
	"github.com/tierfs/tierfs/objstore"
)

// probePatience is how long `tierfs doctor` waits for the store.
const probePatience = 30 * time.Second

// diagnosis is one thing that `tierfs doctor` has looked at.
type diagnosis struct {
	what string // what was found
	cure string // "": it is as it should be
	hint bool   // tierfs works without the cure
}

func (p *program) doctorCommand() *cobra.Command {
	var bundle string
	cmd := &cobra.Command{
		Use:   "doctor [DIR]",
		Short: "Check that this machine, a directory and a store are ready for a mount",
		Long: `Doctor checks what a mount needs: root, the kernel, FUSE, the open file limit, the settings, the
broker's data directory DIR, and the store. It prints OK, WARNING or ERROR for each, with the fix.
For a mounted DIR it also prints the problems that "tierfs status" reports.

Doctor changes nothing in DIR. It tests the store as "tierfs probe" does, with a test object that it
deletes again. The exit status is 1 if there is an ERROR.`,
		Example: `  # Check everything before the first mount
  tierfs doctor /var/lib/kafka --store s3://my-bucket/kafka

  # Collect status, settings, metrics and logs for a bug report
  tierfs doctor --bundle help.tar.gz /var/lib/kafka`,
		Args: between(0, 1),
	}
	flags := addSettingFlags(cmd)
	hideUnusedFlags(cmd, "take-ownership")
	cmd.Flags().StringVar(&bundle, "bundle", "", "also write a support bundle, without credentials, to `FILE` (.tar.gz)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var extra []config.Setting
		if len(args) == 1 {
			extra = append(extra, config.Setting{Path: "mount.source", Value: args[0], Where: "DIR"})
		}
		c, err := flags.load(p, extra...)
		return interruptible(cmd.Context(), func(ctx context.Context) error { return p.doctor(ctx, c, err, bundle) })
	}
	return cmd
}

// doctor prints what it finds. wrong is what is wrong with the settings, which are nil then. It returns errFound if a mount would fail.
func (p *program) doctor(ctx context.Context, c *config.Config, wrong error, bundle string) error {
	found := machine()
	if wrong != nil {
		found = append(found, diagnosis{what: "the settings are invalid: " + human.OneLine(wrong), cure: "correct the settings; `tierfs config` shows where each value comes from"})
	} else {
		found = append(found, p.place(ctx, c)...)
		found = append(found, storeOf(ctx, c)...)
	}
	sys := health.ReadOnlySys()
	if d := (diagnosis{sys.Problem, sys.Cure, true}); preflight.SysReadOnly() && !slices.Contains(found, d) { // a mount may have reported it
		found = append(found, d)
	}
	var report bytes.Buffer
	printDiagnoses(io.MultiWriter(&report, plainWriter{p.stdout}), found)
	if bundle != "" {
		if err := p.pack(ctx, bundle, c, report.Bytes()); err != nil {
			return err
		}
		fmt.Fprintf(p.stdout, "wrote %s: it contains names of topics, hosts and paths, but no credentials; review it before you share it\n", bundle)
	}
	if slices.ContainsFunc(found, func(d diagnosis) bool { return d.cure != "" && !d.hint }) {
		return errFound
	}
	return nil
}

// plainWriter hides that a writer is a terminal, so that what is printed is also what is packed.
type plainWriter struct{ io.Writer }

func printDiagnoses(w io.Writer, found []diagnosis) {
	out := textBlock{w: w}
	var errs, warnings int64
	for _, d := range found {
		switch {
		case d.cure == "":
			out.line("", "OK", d.what)
			continue
		case d.hint:
			warnings++
			out.line("", "WARNING", d.what)
		default:
			errs++
			out.line("", "ERROR", d.what)
		}
		out.line("", "what to do", d.cure)
	}
	fmt.Fprintf(w, "\nfound %s and %s\n", human.Quantity(errs, "error"), human.Quantity(warnings, "warning"))
}

// leastKernel is the oldest Linux on which tierfs works.
var leastKernel = [2]int{5, 14}

// leastFiles is how many open files a broker and tierfs need at least.
const leastFiles = 65536

// machine looks at what every mount needs.
func machine() (found []diagnosis) {
	add := func(what, cure string, hint bool) { found = append(found, diagnosis{what, cure, hint}) }
	if os.Geteuid() != 0 {
		add("tierfs is not running as root", "run the command as root: only root can mount", false)
	}
	var major, minor int
	release := preflight.KernelRelease()
	if _, err := fmt.Sscanf(release, "%d.%d", &major, &minor); err == nil && (major < leastKernel[0] || major == leastKernel[0] && minor < leastKernel[1]) {
		add("Linux "+release, fmt.Sprintf("upgrade the kernel: tierfs needs Linux %d.%d or later", leastKernel[0], leastKernel[1]), false)
	} else {
		add("Linux "+release, "", false)
	}
	switch _, minor, err := preflight.FUSEVersion(); {
	case errors.Is(err, unix.ENOENT), errors.Is(err, unix.ENODEV), errors.Is(err, unix.ENXIO):
		add("FUSE is not available: "+err.Error(), "run `modprobe fuse`; a container also needs the device /dev/fuse (`--device /dev/fuse`)", false)
	case err != nil:
		add("FUSE cannot be used: "+err.Error(), "run the command as root; a container needs the device /dev/fuse "+
			"and the capability SYS_ADMIN (`--device /dev/fuse --cap-add SYS_ADMIN`)", false)
	default:
		add(fmt.Sprintf("FUSE 7.%d", minor), "", false)
	}
	if moves, err := os.ReadFile("/proc/sys/vm/compact_unevictable_allowed"); err == nil && string(bytes.TrimSpace(moves)) != "0" {
		add("memory compaction may move locked pages: if the daemon is killed "+
			"at that moment, a system call of the broker may fail with EIO",
			"add `vm.compact_unevictable_allowed = 0` to /etc/sysctl.d/60-tierfs.conf, "+
				"and run `sysctl --system`; the tierfs packages do this", true)
	}
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err == nil {
		cure := ""
		if limit.Max < leastFiles {
			cure = "set LimitNOFILE=1048576 in the systemd units of tierfs and of the broker: a broker keeps every segment open"
		}
		add(fmt.Sprintf("the open file limit is %d", limit.Max), cure, true)
	}
	return found
}

// place looks at the directory that is to be mounted, or is.
func (p *program) place(ctx context.Context, c *config.Config) []diagnosis {
	source := c.Mount.Source
	if source == "" {
		return []diagnosis{{what: "no directory was given, so none was checked", cure: "name the broker's data directory: `tierfs doctor /var/lib/kafka`", hint: true}}
	}
	for _, point := range []string{source, c.Mount.Mountpoint} { // also a dead one, which preflight.Open would replace
		if m, ok, err := mountinfo.At(point); point != "" && err == nil && ok && m.Type == mountinfo.FSType {
			return p.mounted(ctx, point)
		}
	}
	if err := c.Resolve(); err != nil {
		return []diagnosis{{what: human.OneLine(err), cure: "name the broker's data directory"}}
	}
	source = c.Mount.Source
	dir, err := preflight.Open(c, slog.New(slog.DiscardHandler))
	if used, ok := errors.AsType[*preflight.OpenFilesError](err); ok {
		what := fmt.Sprintf("%s can be mounted when process %d (%s) has been stopped", source, used.By.PID, used.By.Command)
		return []diagnosis{{what: what, cure: "stop the process just before you mount, and start it again afterwards", hint: true}}
	}
	if err != nil {
		return []diagnosis{{what: source + " cannot be mounted now", cure: human.OneLine(err)}}
	}
	defer unix.Close(dir.FD)
	return []diagnosis{{what: source + " can be mounted"}, fileSystemOf(dir.FD, source)}
}

// mounted says what is wrong with a living mount.
func (p *program) mounted(ctx context.Context, source string) (found []diagnosis) {
	client, _, err := admin.Connect(p.runDir, source)
	var s admin.Status
	if err == nil {
		s, err = client.Status(ctx, false)
	}
	if err != nil {
		return []diagnosis{{what: source + " is a dead mount: its daemon does not respond", cure: human.OneLine(err)}}
	}
	for _, problem := range s.Problems {
		found = append(found, diagnosis{problem.Problem, problem.Cure, problem.Severity == admin.SeverityWarning})
	}
	if s.Holder.Kind == string(holder.Systemd) {
		found = append(found, diagnoseSystemd(ctx)...)
	}
	return append(found, diagnosis{what: source + " is mounted"})
}

// leastSystemd is the first systemd that restarts a service without restarting its dependent units.
const leastSystemd = 257

// diagnoseSystemd warns if systemd is too old to keep a mount's descriptors.
func diagnoseSystemd(ctx context.Context) []diagnosis {
	var version int
	out, _ := exec.CommandContext(ctx, "systemctl", "--version").Output() // a failure prints no version
	if _, err := fmt.Sscanf(string(out), "systemd %d", &version); err != nil || version >= leastSystemd {
		return nil
	}
	return []diagnosis{{
		what: fmt.Sprintf("systemd %d keeps this mount's descriptors: if the daemon dies, the broker hangs for minutes", version),
		cure: "run `tierfs upgrade --all`, remove the drop-in with FileDescriptorStoreMax that `systemctl cat tierfs@` shows, and run `systemctl daemon-reload`",
		hint: true,
	}}
}

// fileSystems are those with which tierfs is tested, by their magic numbers.
var fileSystems = map[int64]string{unix.EXT4_SUPER_MAGIC: "ext4", unix.XFS_SUPER_MAGIC: "XFS", unix.BTRFS_SUPER_MAGIC: "btrfs"}

func fileSystemOf(fd int, path string) diagnosis {
	var st unix.Statfs_t
	if err := unix.Fstatfs(fd, &st); err != nil {
		return diagnosis{what: path + ": " + err.Error(), cure: "check the disk for errors"}
	}
	name, known := fileSystems[int64(st.Type)]
	free := human.Size(int64(st.Bavail) * st.Bsize)
	if known {
		return diagnosis{what: fmt.Sprintf("the file system is %s, with %s free", name, free)}
	}
	if st.Type == unix.OVERLAYFS_SUPER_MAGIC {
		return diagnosis{what: path + " is on overlayfs, the root file system of a container", cure: "mount a container volume with ext4, XFS or btrfs there"}
	}
	return diagnosis{what: fmt.Sprintf("the file system has the untested type %#x", st.Type), cure: "prefer ext4, XFS or btrfs: tierfs is tested with these", hint: true}
}

// storeOf tries the store of the settings, as `tierfs probe` does.
func storeOf(ctx context.Context, c *config.Config) []diagnosis {
	if c.Store.Backend == "" {
		return []diagnosis{{what: "no store was given, so none was checked", cure: "add --store s3://bucket/prefix, or [store] to the settings", hint: true}}
	}
	if c.Store.Backend == "fs" {
		if err := storeconn.CheckFstab(c); err != nil {
			return []diagnosis{{what: "the store cannot be used", cure: human.OneLine(err)}}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, probePatience)
	defer cancel()
	store, location, err := storeconn.Open(ctx, c, storeconn.NoVolume, slog.New(slog.DiscardHandler))
	if err != nil {
		return []diagnosis{{what: "the store cannot be used: " + human.OneLine(err), cure: "correct the store settings"}}
	}
	defer storeconn.Close(store)
	report, err := objstore.Probe(ctx, store, c.Store.Prefix)
	if err != nil {
		return []diagnosis{{what: fmt.Sprintf("the store %s cannot be used: %s", location, human.OneLine(err)), cure: "docs/stores.md lists the permissions and features that the store needs; `tierfs probe` repeats the test"}}
	}
	found := []diagnosis{{what: "the store " + location + " works"}}
	for _, w := range report.Warnings {
		found = append(found, diagnosis{what: "store: " + w, cure: "see docs/stores.md", hint: true})
	}
	return found
}
