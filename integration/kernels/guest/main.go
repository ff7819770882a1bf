// Command guest is the init process of a virtual machine that runs tests on another kernel. It
// loads the kernel modules, mounts the file systems that the tests need, runs the commands of its
// plan, and powers the machine off.
//
// The commands' output goes to the second serial port, and kernel messages go to the first.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// The initial file system has these paths.
const (
	planFile   = "/plan.json"
	modulesDir = "/modules"
)

// report is the serial port whose other end the test reads.
const report = "/dev/ttyS1"

// disk is the virtual disk on which the tests work.
const disk = "/dev/vda"

// Command is a part of the plan. The test that writes the plan has the same type.
type Command struct {
	Name    string
	Args    []string
	Env     []string
	Seconds int // after which the command is killed
}

func main() {
	if os.Getpid() != 1 {
		if err := runPlan(os.Stdout); err != nil {
			fmt.Println("guest:", err)
		}
		return
	}
	out, err := setUp()
	if err == nil {
		err = runChild(out)
	}
	if err != nil {
		fmt.Fprintln(out, "guest:", err)
	}
	fmt.Fprintln(out, "guest: end")
	unix.Sync()
	// Reboot returns only on failure. The test's timeout then stops the machine.
	_ = unix.Reboot(unix.LINUX_REBOOT_CMD_POWER_OFF)
	select {}
}

// runChild runs the plan in a child process, so that this process can reap all orphans.
func runChild(out *os.File) error {
	child, err := os.StartProcess("/init", []string{"/init"}, &os.ProcAttr{Dir: "/", Env: os.Environ(), Files: []*os.File{nil, out, out}})
	if err != nil {
		return err
	}
	for {
		pid, err := unix.Wait4(-1, nil, 0, nil)
		if pid == child.Pid {
			return nil
		}
		if err != nil && !errors.Is(err, unix.EINTR) {
			return fmt.Errorf("wait: %w", err)
		}
	}
}

// setUp returns the console if the serial port cannot be opened.
func setUp() (*os.File, error) {
	if err := mount("devtmpfs", "/dev", "devtmpfs"); err != nil {
		return os.Stdout, err
	}
	out, err := os.OpenFile(report, os.O_WRONLY, 0)
	if err != nil {
		return os.Stdout, err
	}
	err = errors.Join(mount("proc", "/proc", "proc"), mount("sysfs", "/sys", "sysfs"))
	if err != nil {
		return out, err
	}
	if err := loadModules(); err != nil {
		return out, err
	}
	if err := awaitFile(disk); err != nil {
		return out, err
	}
	return out, errors.Join(
		mount("fusectl", "/sys/fs/fuse/connections", "fusectl"),
		mount(disk, "/tmp", "ext4"),
		mount("tmpfs", "/run", "tmpfs"),
		mount("cgroup2", "/sys/fs/cgroup", "cgroup2"),
		os.WriteFile("/sys/fs/cgroup/cgroup.subtree_control", []byte("+memory"), 0),
		os.Symlink("/proc/self/fd", "/dev/fd"),
		os.Chmod("/tmp", 0o1777),
		loopbackUp(),
	)
}

func mount(source, point, kind string) error {
	if err := os.MkdirAll(point, 0o755); err != nil && !strings.HasPrefix(point, "/sys/") {
		return err
	}
	if err := unix.Mount(source, point, kind, 0, ""); err != nil {
		return fmt.Errorf("mount %s: %w", point, err)
	}
	return nil
}

// loadModules loads all modules. Those that need another one fail until that is loaded, so it tries
// the rest again while one more succeeds.
func loadModules() error {
	left, err := filepath.Glob(modulesDir + "/*.ko")
	if err != nil {
		return err
	}
	for {
		var failed []string
		var why error
		for _, path := range left {
			if err := load(path); err != nil {
				failed = append(failed, path)
				why = errors.Join(why, err)
			}
		}
		if len(failed) == 0 || len(failed) == len(left) {
			return why
		}
		left = failed
	}
}

func load(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := unix.FinitModule(int(f.Fd()), "", 0); err != nil && !errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("load %s: %w", path, err)
	}
	return nil
}

// awaitFile waits for a device, which appears a moment after its driver.
func awaitFile(path string) error {
	for range 1000 {
		if _, err := os.Stat(path); err == nil {
			return nil
		}
		time.Sleep(10 * time.Millisecond)
	}
	return fmt.Errorf("%s does not appear", path)
}

// loopbackUp switches the loopback interface on. The machine has no other one.
func loopbackUp() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	lo, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	lo.SetUint16(unix.IFF_UP)
	return unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, lo)
}

func runPlan(out io.Writer) error {
	text, err := os.ReadFile(planFile)
	if err != nil {
		return err
	}
	var plan []Command
	if err := json.Unmarshal(text, &plan); err != nil {
		return fmt.Errorf("%s: %w", planFile, err)
	}
	clock, _ := os.ReadFile("/sys/devices/system/clocksource/clocksource0/current_clocksource")
	fmt.Fprintf(out, "guest: clock %s", clock)
	for _, c := range plan {
		fmt.Fprintf(out, "guest: begin %s\n", c.Name)
		began := time.Now()
		status := run(c, out)
		fmt.Fprintf(out, "guest: status %d of %s after %v\n", status, c.Name, time.Since(began).Round(time.Second))
	}
	return nil
}

// run returns the command's exit status, or -1 if it did not start or was killed.
func run(c Command, out io.Writer) int {
	cmd := exec.Command(c.Args[0], c.Args[1:]...)
	cmd.Env = append(os.Environ(), append([]string{"PATH=/bin", "TMPDIR=/tmp", "HOME=/tmp"}, c.Env...)...)
	cmd.Dir = "/tmp"
	cmd.Stdout, cmd.Stderr = out, out
	if err := cmd.Start(); err != nil {
		fmt.Fprintln(out, err)
		return -1
	}
	limit := time.AfterFunc(time.Duration(c.Seconds)*time.Second, func() {
		fmt.Fprintf(out, "guest: %s has not ended after %d s\n", c.Name, c.Seconds)
		_ = cmd.Process.Signal(unix.SIGQUIT) // makes a Go program dump its stacks
		time.Sleep(20 * time.Second)
		_ = cmd.Process.Kill()
	})
	defer limit.Stop()
	_ = cmd.Wait() // the exit status reports any failure
	return cmd.ProcessState.ExitCode()
}
