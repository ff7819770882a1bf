//go:build system

package child

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/testutil/wait"
)

func start(t *testing.T, script string) (*Process, *Output) {
	t.Helper()
	out, err := NewOutput(filepath.Join(t.TempDir(), "out"))
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("bash", "-c", script)
	cmd.Stdout = out
	p, err := Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(p.Kill(), out.Close()); err != nil {
			t.Error(err)
		}
	})
	return p, out
}

// TestProcess checks how a child's exit is reported, and that Stop kills a child that does not
// exit.
func TestProcess(t *testing.T) {
	t.Run("ends by itself", func(t *testing.T) {
		p, _ := start(t, "exit 3")
		<-p.Done()
		if p.ExitCode() != 3 || p.Err() == nil || p.Running() {
			t.Errorf("status %d, %v", p.ExitCode(), p.Err())
		}
		if err := p.Stop(time.Second); err != nil {
			t.Errorf("stop of one that has ended: %v", err)
		}
	})
	t.Run("stops on SIGTERM", func(t *testing.T) {
		p, out := start(t, "trap 'echo bye; exit 0' TERM; echo ready; while :; do sleep 0.1; done")
		if err := out.Await(t.Context(), p, 0, "ready"); err != nil {
			t.Fatal(err)
		}
		if err := p.Stop(10 * time.Second); err != nil || p.Err() != nil || !strings.Contains(out.Text(), "bye") {
			t.Errorf("stop: %v, %v, %q", err, p.Err(), out.Text())
		}
	})
	t.Run("is killed when it does not", func(t *testing.T) {
		p, out := start(t, "trap '' TERM; echo ready; exec tail -f /dev/null")
		if err := out.Await(t.Context(), p, 0, "ready"); err != nil {
			t.Fatal(err)
		}
		if err := p.Stop(50 * time.Millisecond); !errors.Is(err, ErrStillRunning) || p.Running() {
			t.Errorf("stop: %v", err)
		}
	})
	t.Run("does not outlive its parent", func(t *testing.T) {
		cmd := exec.Command(os.Args[0])
		cmd.Env = append(os.Environ(), "CHILD_TEST_PARENT=1")
		output, err := cmd.Output()
		if _, ok := errors.AsType[*exec.ExitError](err); !ok {
			t.Fatalf("the parent was not killed: %v", err)
		}
		pid, err := strconv.Atoi(strings.TrimSpace(string(output)))
		if err != nil {
			t.Fatal(err)
		}
		wait.Eventually(t, "the child to exit", func() bool { return !running(pid) })
	})
}

// running says whether the process exists and is no zombie.
func running(pid int) bool {
	stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	return err == nil && !strings.Contains(string(stat), ") Z ")
}

// TestAwait checks that Await returns when the process exits or the context is canceled, and
// ignores earlier lines.
func TestAwait(t *testing.T) {
	t.Run("the process ends first", func(t *testing.T) {
		p, out := start(t, "echo something else")
		if err := out.Await(t.Context(), p, 0, "ready"); err == nil || !strings.Contains(err.Error(), "something else") {
			t.Errorf("await: %v", err)
		}
	})
	t.Run("time is over", func(t *testing.T) {
		p, out := start(t, "exec tail -f /dev/null")
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		defer cancel()
		if err := out.Await(ctx, p, 0, "ready"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("await: %v", err)
		}
	})
	t.Run("only behind the position", func(t *testing.T) {
		p, out := start(t, "echo ready; read; echo more")
		if err := out.Await(t.Context(), p, 0, "ready"); err != nil {
			t.Fatal(err)
		}
		if err := out.Await(t.Context(), p, out.Len(), "ready"); err == nil {
			t.Error("an old line was found again")
		}
		if out.Tail(1) != "more" {
			t.Errorf("tail: %q", out.Tail(1))
		}
	})
}
