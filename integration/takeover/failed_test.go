//go:build nightly

package takeover

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// TestTakeoverThatFails makes every successor fail. The supervisor gives up and reports why,
// blocked calls get an error, and `tierfs mount` replaces the dead mount. Nothing is lost.
func TestTakeoverThatFails(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, says string
		damage     func(p *fixture.Plain, supervisor int)
	}{
		{"the table is damaged", "table of inodes and handles is damaged", func(p *fixture.Plain, supervisor int) { patchTable(p, supervisor, 16, "\xff") }},
		{"the table is of another version", "has an unknown version", func(p *fixture.Plain, supervisor int) { patchTable(p, supervisor, 8, "\xe7") }},
		{"the binary is broken", "execute the stored binary", func(p *fixture.Plain, _ int) { breakBinary(p) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			fixture.EachWriteMode(t, func(t *testing.T, mode string) {
				p := fixture.NewPlain(t, fixture.WithWriteMode(fixture.FSStore(t), mode), "", "cold", "held")
				p.MountAs(mode)
				p.Evict()
				_, err := p.Daemon.DoWith(p.Ctx, copyOf(t, fixture.RaceBinary), "upgrade", p.BackingDir)
				p.Must(err)
				failTakeover(p, c.says, func(supervisor int) { c.damage(p, supervisor) })
			})
		})
	}
}

// failTakeover kills the daemon while its supervisor is stopped, damages something that the
// successor needs, and checks the outcome.
func failTakeover(p *fixture.Plain, wantOutput string, damage func(supervisor int)) {
	p.T.Helper()
	f, err := os.Create(p.View("synced"))
	p.Must(err)
	p.Must(fixture.ErrorOf(f.WriteString("synced")))
	p.Must(errors.Join(f.Sync(), f.Close()))

	supervisor, err := p.Daemon.PID(daemon.Supervisor)
	p.Must(err)
	serves, err := p.Daemon.PID(daemon.Serves)
	p.Must(err)
	p.Must(unix.Kill(supervisor, unix.SIGSTOP))
	p.Must(unix.Kill(serves, unix.SIGKILL))
	p.Eventually("the daemon is dead", func() bool {
		tasks, err := os.ReadDir(fixture.ProcOf(serves, "task"))
		return err != nil || (len(tasks) == 1 && zombie(serves))
	})
	damage(supervisor)
	waiting := make(chan error, 1)
	go func() {
		_, err := os.ReadDir(p.View("held-0"))
		waiting <- err
	}()
	p.Must(unix.Kill(supervisor, unix.SIGCONT))
	select {
	case <-p.Daemon.Process().Done():
	case <-time.After(wait.Timeout()):
		p.T.Fatal("the supervisor does not give up")
	}
	if p.Daemon.Process().ExitCode() == 0 {
		p.T.Error("the supervisor ended as if nothing were wrong")
	}
	text := p.Daemon.Log().Text()
	for _, want := range []string{"the daemon cannot be started", "5 times in a row", wantOutput} {
		if !strings.Contains(text, want) {
			p.T.Errorf("the log lacks %q", want)
		}
	}
	mustReturn(p, "the waiting call", func() error {
		if err := <-waiting; !dead(err) {
			p.T.Errorf("the call that waited for the mount got %v", err)
		}
		return nil
	})
	if _, err := os.Lstat(p.View("synced")); !dead(err) {
		p.T.Errorf("the mount should be dead: %v", err)
	}
	p.Mount()
	p.VerifyAll()
	if got, err := p.ReadCold("synced"); err != nil || string(got) != "synced" {
		p.T.Errorf("what was synced is %q, %v", got, err)
	}
	p.Stop()
}

func zombie(pid int) bool {
	stat, err := os.ReadFile(fixture.ProcOf(pid, "stat"))
	_, rest, _ := strings.Cut(string(stat), ") ")
	return err == nil && strings.HasPrefix(rest, "Z")
}

// patchTable overwrites bytes of the table that the supervisor keeps.
func patchTable(p *fixture.Plain, supervisor int, at int64, with string) {
	p.T.Helper()
	fds, err := os.ReadDir(fixture.ProcOf(supervisor, "fd"))
	p.Must(err)
	for _, fd := range fds {
		path := fixture.ProcOf(supervisor, "fd/"+fd.Name())
		name, err := os.Readlink(path)
		if err != nil || !strings.HasPrefix(name, "/memfd:tierfs-table") {
			continue
		}
		table, err := os.OpenFile(path, os.O_RDWR, 0)
		p.Must(err)
		p.Must(fixture.ErrorOf(table.WriteAt([]byte(with), at)))
		p.Must(table.Close())
		return
	}
	p.T.Fatal("the supervisor has no table")
}

// breakBinary truncates the binary that the supervisor would start. No process may be running it.
func breakBinary(p *fixture.Plain) {
	p.T.Helper()
	text := p.Daemon.Log().Text()
	_, rest, _ := strings.Cut(text[strings.LastIndex(text, "handing the mount over"):], "binary=")
	path, _, _ := strings.Cut(rest, "\n")
	// A process that inspects an exited process briefly keeps its memory mapped.
	p.Eventually("no process runs the binary", func() bool {
		err := os.Truncate(path, 0)
		if !errors.Is(err, unix.ETXTBSY) {
			p.Must(err)
		}
		return err == nil
	})
}
