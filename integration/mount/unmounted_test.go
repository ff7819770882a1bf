//go:build nightly

package mount

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// guard is the name of the guard entry in an unmounted backing directory.
const guard = "RUN-tierfs-mount-FIRST"

// TestObviousRepair applies the naive fix for a backing directory that Kafka refuses because it has
// evicted segments: it gives the directory to the broker's user and removes .tierfs. Kafka still
// refuses, and reports a name that tells the operator what to do. A mount also refuses, and prints
// the recovery command. After that command, all records are readable.
func TestObviousRepair(t *testing.T) {
	t.Parallel()
	f := fixture.NewNode(t, fixture.FSStore(t), rig.Options{})
	f.MustUp()
	f.Produce(fixture.FewRecords)
	f.Evict()
	f.Must(f.Broker.Stop())
	f.Must(f.Daemon.Stop())
	logs := f.Segments()
	if info, err := os.Stat(f.BackingDir); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("the bare source is open to others: %v, %v", info.Mode(), err)
	}
	checkBrokerRefuses(f)
	fixture.Unchanged(t, logs, f.Segments())
	runShell(f, "chown -R 1234:1234 . && chmod 755 . && rm -rf .tierfs")
	logs = f.Segments() // they have another owner
	checkBrokerRefuses(f)
	fixture.Unchanged(t, logs, f.Segments())

	r, err := f.Daemon.Run(f.Ctx, "mount", "--config", f.Daemon.Config(), f.BackingDir)
	f.Must(err)
	_, command, ok := strings.Cut(r.Stderr, "`")
	command, _, _ = strings.Cut(command, "`")
	if r.Code != 1 || !ok || !strings.Contains(r.Stderr, f.BackingDir) {
		t.Fatalf("got %+v", r)
	}
	fixture.Unchanged(t, logs, f.Segments())
	runShell(f, command)
	f.Must(f.Daemon.Start(f.Ctx))
	f.Must(f.Broker.Start(f.Ctx))
	f.Consume(fixture.FewRecords, 10)
}

// checkBrokerRefuses starts the broker on the unmounted backing directory. The broker reports the
// first unknown directory, which depends on the order of the directory entries.
func checkBrokerRefuses(f *fixture.Node) {
	f.T.Helper()
	before := f.Broker.Log().Len()
	if err := f.Broker.Start(f.Ctx); err == nil {
		f.T.Error("the broker started on the bare source")
		f.Must(f.Broker.Stop())
	} else if output := f.Broker.Log().Text()[before:]; !strings.Contains(output, guard) && !strings.Contains(output, "/.tierfs, ") {
		f.T.Errorf("the broker's log does not say what to do")
	}
}

func runShell(f *fixture.Node, command string) {
	f.T.Helper()
	cmd := exec.CommandContext(f.Ctx, "sh", "-c", command)
	cmd.Dir = f.BackingDir
	if out, err := cmd.CombinedOutput(); err != nil {
		f.T.Fatalf("%s: %v: %s", command, err, out)
	}
}
