package doctor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/iggy"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon"
	"github.com/tierfs/tierfs/internal/daemon/preflight"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/daemon/supervisor"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/metrics/status"
)

// probeTimeout is how long `tierfs doctor` waits for the store.
const probeTimeout = 30 * time.Second

// Diagnosis is the result of one check.
type Diagnosis struct {
	Finding string
	Fix     string // empty if nothing is wrong
	Warning bool   // tierfs works without the fix
	// NotChecked is set if Finding names a check that could not be made.
	NotChecked bool
}

// Diagnose runs all checks. If the settings could not be loaded, c is nil and wrong is the error.
// runDir has the control sockets of the mounts.
func Diagnose(ctx context.Context, c *config.Config, settingsErr error, runDir string) []Diagnosis {
	found := diagnoseHost()
	switch {
	case settingsErr != nil:
		found = append(found, Diagnosis{Finding: "the settings are invalid: " + human.OneLine(settingsErr), Fix: "correct the settings; `tierfs config` shows where each value comes from"})
	case mountOf(c) != "":
		found = append(found, diagnoseMounted(ctx, c, runDir)...)
	default:
		dir, directory := diagnoseDirectory(ctx, c)
		if dir != nil {
			defer unix.Close(dir.FD)
			_ = unix.Flock(dir.FD, unix.LOCK_UN) // a mount may start while the store and Kafka respond
		}
		found = slices.Concat(found, directory, diagnoseIdentityFile(c.Encryption.IdentityFile),
			diagnoseStore(ctx, c, runDir, dir), diagnoseBackup(ctx, c, dir))
	}
	if settingsErr == nil {
		found = append(found, diagnoseSettings(c)...)
	}
	readOnly := health.ReadOnlySys()
	d := Diagnosis{Finding: readOnly.Problem, Fix: readOnly.Fix, Warning: true}
	// a mount may have reported it already
	if preflight.SysReadOnly() && !slices.Contains(found, d) {
		found = append(found, d)
	}
	return found
}

// diagnoseSettings reports the settings that look like mistakes, such as a topic rule without effect.
func diagnoseSettings(c *config.Config) (found []Diagnosis) {
	for _, warning := range c.Warnings() {
		problem := *warning
		problem.Remedy = ""
		found = append(found, Diagnosis{Finding: problem.Error(), Fix: warning.Remedy, Warning: true})
	}
	return found
}

// minKernel is the oldest Linux version on which tierfs works.
var minKernel = [2]int{5, 14}

// minOpenFiles is the lowest open file limit that suffices for a broker and tierfs.
const minOpenFiles = 65536

// diagnoseHost checks the requirements that every mount has of the host.
func diagnoseHost() (found []Diagnosis) {
	add := func(what, fix string, hint bool) {
		found = append(found, Diagnosis{Finding: what, Fix: fix, Warning: hint})
	}
	if os.Geteuid() != 0 {
		add("tierfs is not running as root", "run the command as root: only root can mount", false)
	}
	var major, minor int
	release := linux.KernelRelease()
	if _, err := fmt.Sscanf(release, "%d.%d", &major, &minor); err == nil &&
		(major < minKernel[0] || (major == minKernel[0] && minor < minKernel[1])) {
		add("Linux "+release, fmt.Sprintf("upgrade the kernel: tierfs needs Linux %d.%d or later", minKernel[0], minKernel[1]), false)
	} else {
		add("Linux "+release, "", false)
	}
	switch _, minor, err := preflight.FUSEVersion(); {
	case errors.Is(err, unix.ENOENT), errors.Is(err, unix.ENODEV), errors.Is(err, unix.ENXIO):
		add("FUSE is not available: "+err.Error(), "run `modprobe fuse`; a container also needs the device /dev/fuse (`--device /dev/fuse`)", false)
	case err != nil:
		add("FUSE cannot be used: "+err.Error(), human.When(os.Geteuid() != 0, "run the command as root; ")+"a container needs the device /dev/fuse "+
			"and the capability SYS_ADMIN (`--device /dev/fuse --cap-add SYS_ADMIN`)", false)
	default:
		add(fmt.Sprintf("FUSE 7.%d", minor), "", false)
	}
	if moves, err := os.ReadFile("/proc/sys/vm/compact_unevictable_allowed"); err == nil &&
		string(bytes.TrimSpace(moves)) != "0" {
		add("memory compaction may move locked pages: if the daemon is killed "+
			"at that moment, a system call of the broker may fail with EIO",
			"add `vm.compact_unevictable_allowed = 0` to /etc/sysctl.d/60-tierfs.conf, "+
				"and run `sysctl --system`; the tierfs packages do this", true)
	}
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err == nil {
		fix := ""
		if limit.Max < minOpenFiles {
			fix = "set LimitNOFILE=1048576 in the systemd units of tierfs and of the broker: a broker keeps every segment open"
		}
		add(fmt.Sprintf("the open file limit is %d", limit.Max), fix, true)
	}
	return found
}

// diagnoseDirectory checks the directory that the settings name, which is not mounted. The caller
// closes dir, which is nil if the directory cannot be opened for a mount.
func diagnoseDirectory(ctx context.Context, c *config.Config) (dir *preflight.BackingDir, found []Diagnosis) {
	if c.Mount.Source == "" {
		return nil, []Diagnosis{{Finding: "no directory was given, so none was checked", Fix: "name the broker's data directory: `tierfs doctor /var/lib/kafka`", Warning: true}}
	}
	if err := c.Resolve(); err != nil {
		return nil, []Diagnosis{{Finding: human.OneLine(err), Fix: "name the broker's data directory"}}
	}
	backingDir := c.Mount.Source
	refused := func(err error) Diagnosis {
		return Diagnosis{Finding: backingDir + " cannot be mounted now", Fix: human.OneLine(err)}
	}
	dir, err := preflight.OpenInUse(c, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, []Diagnosis{refused(err)}
	}

	for _, err := range daemon.Check(c, dir.FD) {
		found = append(found, refused(err))
	}
	err = dir.CheckUnused(backingDir)
	switch used, isUsed := errors.AsType[*preflight.OpenFilesError](err); {
	case err != nil && !isUsed:
		found = append(found, refused(err))
	case found != nil: // the broker should keep running
	case isUsed:
		what := fmt.Sprintf("%s can be mounted when process %d (%s) has been stopped", backingDir, used.By.PID, used.By.Command)
		found = []Diagnosis{{Finding: what, Fix: "stop the process just before you mount, and start it again afterwards", Warning: true}}
	default:
		found = []Diagnosis{{Finding: backingDir + " can be mounted"}}
	}
	found = append(found, diagnoseFileSystem(dir.FD, backingDir))
	return dir, slices.Concat(found, diagnoseFormat(backingDir), diagnoseController(backingDir), diagnoseUnmountedLimits(ctx, c),
		diagnoseLocation(c, dir.FD), diagnoseKeyless(ctx, c, dir.FD), diagnoseUnmountedBackup(c), diagnoseInodes(c))
}

// diagnoseFormat warns if a directory that is not mounted has an untested storage format.
func diagnoseFormat(backingDir string) []Diagnosis {
	root, err := unix.Open(backingDir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return []Diagnosis{{Finding: "the storage format of " + backingDir + ": " + err.Error(), NotChecked: true}}
	}
	defer unix.Close(root)
	format := iggy.UntestedFormat(root)
	broker, _ := backing.BrokerOf(root, "", 0) // nil after an error
	if format == "" || broker == nil || broker.Kind() != layout.Iggy {
		return nil
	}
	problem, fix := health.UntestedFormat(format)
	return []Diagnosis{{Finding: problem, Fix: fix, Warning: true}}
}

// diagnoseMount returns the problems of an existing mount.
func diagnoseMount(ctx context.Context, runDir, backingDir string) (found []Diagnosis) {
	client, _, err := admin.Connect(runDir, backingDir)
	var s status.Status
	if err == nil {
		s, err = client.LastStatus(ctx, false)
	}
	if err != nil {
		return []Diagnosis{{Finding: backingDir + " is a dead mount: its daemon does not respond", Fix: human.OneLine(err)}}
	}
	if s.StaleSeconds > 0 {
		found = append(found, Diagnosis{Finding: "the mount's newest problems: " + health.StaleText(&s), NotChecked: true})
	}
	for _, problem := range s.Problems {
		found = append(found, Diagnosis{Finding: problem.Problem, Fix: problem.Fix, Warning: problem.Severity == status.SeverityWarning})
	}
	if s.Restricted {
		return append(found, Diagnosis{Finding: "the mount's details: this user cannot list " + backingDir, NotChecked: true})
	}
	reported := func(d Diagnosis) bool { return d.Warning } // as a problem
	found = append(found, slices.DeleteFunc(diagnoseExclusions(s.BackupExcluded), reported)...)
	if s.Supervisor.Kind == string(supervisor.Systemd) {
		found = append(found, diagnoseSystemd(ctx)...)
	}
	found = append(found, diagnoseMountedController(&s, backingDir)...)
	found = append(found, diagnoseMountedLimits(&s)...)

	supervisor := "supervisor: " + health.SupervisorName(s.Supervisor)
	if s.Supervisor.Why != "" {
		supervisor += ", because " + s.Supervisor.Why
	}
	return append(found, Diagnosis{Finding: backingDir + " is mounted"}, Diagnosis{Finding: supervisor})
}

// diagnoseController warns if a log directory has the metadata log of a KRaft controller.
func diagnoseController(dir string) []Diagnosis {
	isController, err := kafka.IsController(os.DirFS(dir))
	if err != nil {
		return []Diagnosis{{Finding: "the KRaft metadata log in " + dir + ": " + err.Error(), NotChecked: true}}
	}
	return controllerWarning(dir, isController)
}

// diagnoseMountedController is diagnoseController for a mount. It prefers the daemon's word,
// because a process cannot even exit while its read of the mount waits for the disk.
func diagnoseMountedController(s *status.Status, dir string) []Diagnosis {
	if s.Controller == nil {
		return diagnoseController(dir)
	}
	return controllerWarning(dir, *s.Controller)
}

func controllerWarning(dir string, isController bool) []Diagnosis {
	if !isController {
		return nil
	}
	return []Diagnosis{{
		Finding: dir + " has the metadata log of a KRaft controller: on a mount, heavy writes can delay its fsyncs, and thereby the cluster's metadata changes",
		Fix:     "set metadata.log.dir to a directory outside the mount, preferably on another disk; docs/reference/limits.md#kraft-controllers has the steps",
		Warning: true,
	}}
}

// minSystemd is the first systemd that restarts a service without restarting its dependent units.
const minSystemd = 257

// diagnoseSystemd warns if systemd is too old to keep a mount's descriptors.
func diagnoseSystemd(ctx context.Context) []Diagnosis {
	var version int
	out, _ := exec.CommandContext(ctx, "systemctl", "--version").Output() // a failure prints no version
	if _, err := fmt.Sscanf(string(out), "systemd %d", &version); err != nil || version >= minSystemd {
		return nil
	}
	return []Diagnosis{{
		Finding: fmt.Sprintf("systemd %d keeps this mount's descriptors: if the daemon dies, the broker hangs for minutes", version),
		Fix:     "run `tierfs upgrade --all`, remove the drop-in with FileDescriptorStoreMax that `systemctl cat tierfs@` shows, and run `systemctl daemon-reload`",
		Warning: true,
	}}
}

// fileSystems maps the magic numbers of the file systems that tierfs is tested with to their names.
var fileSystems = map[int64]string{unix.EXT4_SUPER_MAGIC: "ext4", unix.XFS_SUPER_MAGIC: "XFS", unix.BTRFS_SUPER_MAGIC: "btrfs"}

func diagnoseFileSystem(fd int, path string) Diagnosis {
	var st unix.Statfs_t
	if err := unix.Fstatfs(fd, &st); err != nil {
		return Diagnosis{Finding: path + ": " + err.Error(), Fix: "check the disk for errors"}
	}
	name, known := fileSystems[int64(st.Type)]
	free := human.Size(int64(st.Bavail) * st.Bsize)
	if known {
		return Diagnosis{Finding: fmt.Sprintf("the file system is %s, with %s free", name, free)}
	}
	if st.Type == unix.OVERLAYFS_SUPER_MAGIC {
		return Diagnosis{Finding: path + " is on overlayfs, the root file system of a container", Fix: "mount a container volume with ext4, XFS or btrfs there"}
	}
	return Diagnosis{Finding: fmt.Sprintf("the file system has the untested type %#x", st.Type), Fix: "prefer ext4, XFS or btrfs: tierfs is tested with these", Warning: true}
}

// diagnoseStore tests the store of the settings, as the next mount of dir would. dir may be nil.
func diagnoseStore(ctx context.Context, c *config.Config, runDir string, dir *preflight.BackingDir) []Diagnosis {
	if c.Store.Backend == "" {
		return []Diagnosis{{Finding: "no store was given, so none was checked", Fix: "add --store s3://bucket/prefix, or [store] to the settings", Warning: true}}
	}

	// A context does not end the system calls of a directory store that begins to hang during the test.
	found, err := linux.AbandonAfter(ctx, 2*probeTimeout, func() ([]Diagnosis, error) { return probeStore(ctx, c, runDir, dir), nil })
	if err != nil {
		return []Diagnosis{{Finding: fmt.Sprintf("the store %s: %v", storeconn.URL(c), err), Fix: "check the store's file system or server"}}
	}
	return found
}

func probeStore(ctx context.Context, c *config.Config, runDir string, dir *preflight.BackingDir) []Diagnosis {
	root := storeconn.NoVolume
	if dir != nil && dir.Known {
		root = dir.FD // a directory store must have the volume's objects
	} else if c.Store.Backend == "fs" {
		if err := storeconn.CheckFstab(c); err != nil {
			return []Diagnosis{{Finding: "the store cannot be used", Fix: human.OneLine(err)}}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	store, location, err := storeconn.Open(ctx, c, root, slog.New(slog.DiscardHandler))
	if err != nil {
		return []Diagnosis{{Finding: "the store cannot be used: " + human.OneLine(err), Fix: storeFix(err, "correct the store settings")}}
	}
	defer storeconn.Close(store)
	report, err := objstore.Probe(ctx, store, c.Store.Prefix)
	if err != nil {
		fix := storeFix(err, seeFeatures) + "; `tierfs probe --from STORE` repeats the test"
		return []Diagnosis{{Finding: fmt.Sprintf("the store %s cannot be used: %s", location, human.OneLine(err)), Fix: fix}}
	}
	found := []Diagnosis{{Finding: "the store " + location + " works"}}
	found = append(found, diagnoseBucket(ctx, c, runDir, report)...)
	found = append(found, diagnoseSharePrefix(ctx, c, store)...)

	withKeys, ring, err := storeconn.ForCommand(ctx, c, store, storeconn.NoVolume)
	if err != nil {
		return append(found, Diagnosis{Finding: human.OneLine(err), Fix: storeFix(err, identityFix)})
	}
	defer ring.Close()
	return slices.Concat(found, diagnoseName(ctx, c, withKeys, dir), diagnoseEncryption(ctx, c, ring))
}

const seeFeatures = "docs/reference/stores.md lists the features that the store needs"

// storeFix returns the advice that fits the error of a store, or else other.
func storeFix(err error, other string) string {
	switch {
	case errors.Is(err, objstore.ErrAuth):
		return "check the credentials, and the permissions that docs/reference/stores.md lists"
	case errors.Is(err, objstore.ErrConfig):
		return "correct the store settings"
	case errors.Is(err, objstore.ErrFull):
		return "raise the store's quota, or free space there"
	case errors.Is(err, objstore.ErrThrottled):
		return "try again when the store has less load"
	case objstore.Retryable(err):
		return "check the store, its address and the network"
	}
	return other
}

// MountWouldFail reports whether one of the diagnoses is an error.
func MountWouldFail(found []Diagnosis) bool {
	return slices.ContainsFunc(found, func(d Diagnosis) bool { return d.Fix != "" && !d.Warning })
}
