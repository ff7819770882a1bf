package integration

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/rig"
)

// few is enough for some sealed segments.
var few = []topic{{name: "orders", create: []string{"partitions=2", "min=1000", "max=9000", "config.segment.bytes=1048576"}, produce: []string{"batch=65536"}, records: 2400}}

// guard is the name of the guard entry in an unmounted backing directory.
const guard = "RUN-tierfs-mount-FIRST"

// TestObviousRepair applies the naive fix for a backing directory that Kafka refuses because it has
// evicted segments: it gives the directory to the broker's user and removes .tierfs. Kafka still
// refuses, and reports a name that tells the operator what to do. A mount also refuses, and prints
// the recovery command. After that command, all records are readable.
func TestObviousRepair(t *testing.T) {
	t.Parallel()
	f := newFixture(t, fsStore(t), rig.Options{})
	f.up()
	f.produce(few)
	f.evict()
	f.must(f.Broker.Stop())
	f.must(f.Daemon.Stop())
	logs := f.segments()
	if info, err := os.Stat(f.BackingDir); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("the bare source is open to others: %v, %v", info.Mode(), err)
	}
	f.refusedBare()
	unchanged(t, logs, f.segments())
	f.shell("chown -R 1234:1234 . && chmod 755 . && rm -rf .tierfs")
	logs = f.segments() // they have another owner
	f.refusedBare()
	unchanged(t, logs, f.segments())

	r, err := f.Daemon.Run(f.ctx, "mount", "--config", f.Daemon.Config(), f.BackingDir)
	f.must(err)
	_, command, ok := strings.Cut(r.Stderr, "`")
	command, _, _ = strings.Cut(command, "`")
	if r.Code != 1 || !ok || !strings.Contains(r.Stderr, f.BackingDir) {
		t.Fatalf("got %+v", r)
	}
	unchanged(t, logs, f.segments())
	f.shell(command)
	f.must(f.Daemon.Start(f.ctx))
	f.must(f.Broker.Start(f.ctx))
	f.consume(few, 10)
}

// refusedBare starts the broker on the unmounted backing directory. The broker reports the first
// unknown directory, which depends on the order of the directory entries.
func (f *fixture) refusedBare() {
	f.t.Helper()
	before := f.Broker.Log().Len()
	if err := f.Broker.Start(f.ctx); err == nil {
		f.t.Error("the broker started on the bare source")
		f.must(f.Broker.Stop())
	} else if said := f.Broker.Log().Text()[before:]; !strings.Contains(said, guard) && !strings.Contains(said, "/.tierfs, ") {
		f.t.Errorf("the broker's log does not say what to do")
	}
}

func (f *fixture) shell(command string) {
	f.t.Helper()
	cmd := exec.CommandContext(f.ctx, "sh", "-c", command)
	cmd.Dir = f.BackingDir
	if out, err := cmd.CombinedOutput(); err != nil {
		f.t.Fatalf("%s: %v: %s", command, err, out)
	}
}
