//go:build system

package mount

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
)

func copyTree(from, to string) error {
	if out, err := exec.Command("cp", "-a", "-T", from, to).CombinedOutput(); err != nil {
		return fmt.Errorf("cp -a %s: %w: %s", from, err, out)
	}
	return nil
}

// copyBackingDir returns a copy of an unmounted backing directory, with its own daemon and the same
// store.
func copyBackingDir(p *fixture.Plain) *fixture.Plain {
	p.T.Helper()
	root, err := filepath.EvalSymlinks(p.T.TempDir())
	p.Must(err)
	c := *p
	c.BackingDir, c.Logs = filepath.Join(root, "data"), maps.Clone(p.Logs)
	p.Must(copyTree(p.BackingDir, c.BackingDir))
	c.Backing, err = os.Open(c.BackingDir)
	p.Must(err)
	p.T.Cleanup(func() { p.Must(c.Backing.Close()) })
	c.Daemon, err = daemon.New(daemon.Options{Binary: fixture.RaceBinary, Dir: filepath.Join(root, "tierfs"), BackingDir: c.BackingDir, Settings: p.Store.Settings + fixture.ShortGraceSettings})
	p.Must(err)
	c.ExpectedFindings = []string{"is not in the store"} // what the original has deleted
	p.T.Cleanup(c.Close)
	return &c
}

// checkNotOwner checks that the log, the status and the metrics report that the current mount is
// not the owner.
func checkNotOwner(p *fixture.Plain, why string) {
	p.T.Helper()
	log := p.Daemon.Log()
	started := max(0, strings.LastIndex(log.Text(), "msg=unmounted")) // the message may precede "mounted"
	p.Must(log.Await(p.Ctx, p.Daemon.Process(), started, "not the volume's owner"))
	if text := log.Text()[started:]; !strings.Contains(text, why) {
		p.T.Errorf("the log has no %q:\n%s", why, text)
	}
	out, err := p.Daemon.Do(p.Ctx, "status", p.BackingDir)
	if err != nil || !strings.Contains(out, why) || p.Status().Owner {
		p.T.Errorf("the status says %v:\n%s", err, out)
	}
	if p.Metric("tierfs_owner") != 0 {
		p.T.Error("the metrics say that this mount owns the volume")
	}
}
