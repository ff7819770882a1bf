package child

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	if os.Getenv("CHILD_TEST_PARENT") != "" {
		parent()
	}
	goleak.VerifyTestMain(m)
}

// parent starts a child, prints the child's pid, and exits without stopping the child.
func parent() {
	p, err := Start(exec.Command("sleep", "300"))
	if err != nil {
		os.Exit(3)
	}
	os.Stdout.WriteString(strconv.Itoa(p.PID()) + "\n")
	syscall.Kill(os.Getpid(), syscall.SIGKILL)
}

// The output from any position on is the same, however it was divided into writes.
func TestTextFrom(t *testing.T) {
	out, err := NewOutput(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	const text = "one\ntwo\nthree"
	for _, part := range []string{text[:1], "", text[1:6], text[6:]} {
		fmt.Fprint(out, part)
	}
	for from := range len(text) + 1 {
		if got := out.textFrom(from); got != text[from:] {
			t.Errorf("from %d: %q", from, got)
		}
	}
}

// TestOpenFiles checks that the open files of a process are found by their directory.
func TestOpenFiles(t *testing.T) {
	dir := t.TempDir()
	file, err := os.Create(filepath.Join(dir, "x"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	open, err := OpenFiles(os.Getpid(), dir)
	if err != nil || len(open) != 1 || !strings.HasSuffix(open[0], " "+file.Name()) {
		t.Errorf("open below %s: %q, %v", dir, open, err)
	}
}

// TestFreePorts checks that the ports differ and can be listened on.
func TestFreePorts(t *testing.T) {
	ports, err := FreePorts(2)
	if err != nil || len(ports) != 2 || ports[0] == ports[1] {
		t.Fatalf("ports: %v, %v", ports, err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(ports[0]))
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
}
