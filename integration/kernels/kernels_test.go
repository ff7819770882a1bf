//go:build nightly

package kernels

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// onlyVar names the parts of the plan to run, with "," between them. Without it all run.
const onlyVar = "TIERFS_KERNELS_ONLY"

// bootLimit is the time in which a virtual machine must have run everything.
const bootLimit = 150 * time.Minute

// A command is one step that a virtual machine runs. Its init process, integration/kernels/guest,
// reads the same fields.
type command struct {
	Name    string
	Args    []string
	Env     []string
	Seconds int // after which the command is killed
}

// plan returns the commands to run on each kernel. The time limits suit an emulated machine, which
// runs fewer repetitions.
func plan(accelerator string) []command {
	kills, slow := "200", []string(nil)
	own := []string{binaryVar + "=/bin/tierfs"}
	if accelerator == emulated {
		kills, slow = "40", []string{"TIERFS_FS_TEST_SLOW=8"}
		own = append(own, emulatedVar+"=1")
	}
	own = append(own, killsVar+"="+cmp.Or(os.Getenv(killsVar), kills))
	own = append(own, "TIERFS_TEST_SEED="+os.Getenv("TIERFS_TEST_SEED"))
	all := []command{
		{"main path", []string{"/bin/kernels.test", "-test.run=TestMainPath", "-test.v"}, own, 300},
		{"late sends", []string{"/bin/kernels.test", "-test.run=TestEAGAIN", "-test.v"}, own, 900},
		{"kills", []string{"/bin/kernels.test", "-test.run=TestWriterUnderKills", "-test.v"}, own, 3600},
		{"memory limit", []string{"/bin/kernels.test", "-test.run=TestMemoryLimit", "-test.v"}, own, 1800},
		{"OOM kill", []string{"/bin/kernels.test", "-test.run=TestOOMKill", "-test.v"}, append(own, groupKillVar+"=1"), 300},
		{"signals", []string{"/bin/session.test", "-test.run=TestAllocationUnderSignals"}, nil, 300},
		{"posixtest", []string{"/bin/fs.test", "-test.run=TestPosix$|TestLocks"}, slow, 1200},
		{"model", []string{"/bin/fs.test", "-test.run=TestModel"}, slow, 2400}, // also with takeovers
	}
	if only := os.Getenv(onlyVar); only != "" {
		return slices.DeleteFunc(all, func(c command) bool { return !slices.Contains(strings.Split(only, ","), c.Name) })
	}
	return all
}

// TestKernels boots each kernel and runs the plan on it.
func TestKernels(t *testing.T) {
	dir := os.Getenv(kernelsVar)
	if dir == "" {
		t.Skipf("%s is not set; use `make test-kernels`", kernelsVar)
	}
	images, err := filepath.Glob(filepath.Join(dir, "*", "vmlinuz"))
	check(t, err)
	if len(images) == 0 {
		t.Fatalf("%s has no kernels", dir)
	}
	root := newRoot(t)
	for _, image := range images { // one machine at a time
		kernel := filepath.Base(filepath.Dir(image))
		t.Run(kernel, func(t *testing.T) { boot(t, root, image) })
	}
}

// newRoot makes the directory that becomes the machine's initial file system: the programs of the
// plan, and what they call.
func newRoot(t *testing.T) string {
	t.Helper()
	root := t.TempDir()
	bin := filepath.Join(root, "bin")
	for _, dir := range []string{"bin", "modules", "etc", "usr"} {
		check(t, os.Mkdir(filepath.Join(root, dir), 0o755))
	}
	check(t, os.Symlink("../bin", filepath.Join(root, "usr/bin")))
	check(t, os.WriteFile(filepath.Join(root, "etc/passwd"), []byte("root:x:0:0:root:/:/bin/sh\n"), 0o644))
	const module = "github.com/tierfs/tierfs/"
	for _, build := range [][]string{
		{"build", "-o", filepath.Join(root, "init"), module + "integration/kernels/guest"},
		{"test", "-c", "-tags", "system,ci,nightly", "-o", filepath.Join(bin, "fs.test"), module + "fs"},
		{"test", "-c", "-tags", "system", "-o", filepath.Join(bin, "session.test"), module + "fs/session"},
		{"test", "-c", "-tags", "system,ci,nightly", "-o", filepath.Join(bin, "kernels.test"), module + "integration/kernels"},
	} {
		if out, err := exec.Command("go", build...).CombinedOutput(); err != nil {
			t.Fatalf("go %v: %v\n%s", build, err, out)
		}
	}
	copyFile(t, binary, filepath.Join(bin, "tierfs"))
	for _, program := range []string{"sh", "cat", "ls", "stat", "dd", "rm", "grep"} {
		path, err := exec.LookPath(program)
		check(t, err)
		copyFile(t, path, filepath.Join(bin, program))
	}
	copyLibraries(t, root)
	return root
}

// copyLibraries copies the shared libraries of all programs in /bin to the same paths below root.
func copyLibraries(t *testing.T, root string) {
	t.Helper()
	programs, err := filepath.Glob(filepath.Join(root, "bin/*"))
	check(t, err)
	for _, program := range programs {
		out, _ := exec.Command("ldd", program).Output() // it fails for a program without any
		for word := range strings.FieldsSeq(string(out)) {
			if !filepath.IsAbs(word) || strings.HasSuffix(word, ":") {
				continue
			}
			if _, err := os.Stat(root + word); err != nil {
				check(t, os.MkdirAll(filepath.Dir(root+word), 0o755))
				copyFile(t, word, root+word)
			}
		}
	}
}

// boot runs the plan on a kernel and has a subtest for each command.
func boot(t *testing.T, root, image string) {
	accelerator := acceleratorFor(t.Context(), image)
	dir, plan := t.TempDir(), plan(accelerator)
	modules, err := filepath.Glob(filepath.Join(filepath.Dir(image), "*.ko"))
	check(t, err)
	check(t, os.RemoveAll(filepath.Join(root, "modules"))) // of the kernel before
	check(t, os.Mkdir(filepath.Join(root, "modules"), 0o755))
	for _, module := range modules {
		copyFile(t, module, filepath.Join(root, "modules", filepath.Base(module)))
	}
	text, err := json.Marshal(plan)
	check(t, err)
	check(t, os.WriteFile(filepath.Join(root, "plan.json"), text, 0o644))
	initrd, disk := filepath.Join(dir, "initrd"), filepath.Join(dir, "disk")
	script := `cd "$0" && find . | cpio --quiet -o -H newc >"$1" && truncate -s 4G "$2" && mkfs.ext4 -q "$2"`
	if out, err := exec.Command("bash", "-o", "pipefail", "-c", script, root, initrd, disk).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	ctx, cancel := context.WithTimeout(t.Context(), bootLimit)
	defer cancel()
	console := filepath.Join(dir, "console")
	machine := qemu(ctx, accelerator, image, "-initrd", initrd,
		"-drive", "format=raw,if=virtio,cache=unsafe,file="+disk, "-serial", "file:"+console, "-serial", "stdio")
	out, err := machine.StdoutPipe()
	check(t, err)
	machine.Stderr = os.Stderr
	check(t, machine.Start())
	began := time.Now()
	ended := follow(t, out, plan)
	if err := machine.Wait(); err != nil || !ended {
		output, _ := os.ReadFile(console)
		t.Errorf("the machine ended with %v, its plan with %v; its console:\n%s", err, ended, output)
	}
	t.Logf("%s, in %v", accelerator, time.Since(began).Round(time.Second))
}

// qemu returns the command that boots a kernel. It ends when that kernel ends or panics.
func qemu(ctx context.Context, accelerator, image string, more ...string) *exec.Cmd {
	return exec.CommandContext(ctx, "qemu-system-x86_64", append([]string{
		"-machine", "q35", "-accel", accelerator, "-cpu", "max,la57=off", "-smp", "2", "-m", "2G", "-nodefaults", "-no-reboot", "-display", "none",
		"-kernel", image, "-append", "console=ttyS0 quiet panic=-1 mitigations=off tsc=reliable",
	}, more...)...)
}

// acceleratorFor returns KVM if a kernel gets as far as its missing root file system with it.
// Inside some virtual machines /dev/kvm is there, and no ordinary kernel boots.
func acceleratorFor(ctx context.Context, image string) string {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	if output, _ := qemu(ctx, "kvm", image, "-serial", "stdio").Output(); strings.Contains(string(output), "Unable to mount root") {
		return "kvm"
	}
	return emulated
}

// emulated is the accelerator of a machine without KVM.
const emulated = "tcg,thread=multi"

// follow logs what the guest says, and reports each command as a subtest. It returns whether the
// guest came to the end of the plan.
func follow(t *testing.T, out io.Reader, plan []command) (ended bool) {
	done := 0
	lines := bufio.NewScanner(out)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		line := strings.TrimRight(lines.Text(), "\r")
		t.Log(line)
		var status int
		if n, _ := fmt.Sscanf(line, "guest: status %d of", &status); n == 1 && done < len(plan) {
			t.Run(plan[done].Name, func(t *testing.T) {
				if status != 0 {
					t.Errorf("exit status %d", status)
				}
			})
			done++
		}
		ended = ended || (line == "guest: end" && done == len(plan))
	}
	if err := lines.Err(); err != nil {
		t.Errorf("reading what the guest says: %v", err)
	}
	return ended
}
