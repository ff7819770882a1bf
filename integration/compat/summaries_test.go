//go:build nightly

package compat

import (
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/format/summary"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// Version 0.3.0 neither minds nor deletes a status summary. Its mounts appear without one, and the
// summary of a volume that it has removed does not appear.
func TestOldBinaryIgnoresSummaries(t *testing.T) {
	old := fixture.BinaryOfCommit(t, release030)
	t.Parallel()
	store := rig.FS(t.TempDir())
	p := fixture.NewPlain(t, store, "", "orders")
	awaitStatus := func(words string) {
		t.Helper()
		p.Must(wait.Until(p.Ctx, func() (bool, error) {
			r, err := p.Daemon.Run(p.Ctx, "status", "--json", "--from", store.URL())
			return strings.Contains(r.Stdout+r.Stderr, words), err
		}))
	}
	runOld := func(args ...string) string {
		t.Helper()
		out, err := p.Daemon.DoWith(p.Ctx, old, args...)
		p.Must(err)
		return out
	}
	p.Mount()
	p.Evict()
	awaitStatus(`"published"`)
	volume := p.Status().Volume
	p.Stop()
	awaitStatus(`"health": "unmounted"`)
	summaries := p.KeysWithPrefix("tierfs/" + summary.Dir)

	p.Daemon.SetBinary(old)
	p.Mount()
	p.AwaitOwner()
	runOld("check", "--deep", p.BackingDir)
	p.Daemon.SetBinary(fixture.Binary)
	awaitStatus(`"no-summary"`)
	p.Stop()
	for _, command := range []string{"gc", "restore"} {
		if out := runOld(command, "--from", store.URL()); !strings.Contains(out, volume) || strings.Contains(out, summary.Dir) {
			t.Errorf("%s lists:\n%s", command, out)
		}
	}

	copied := rig.FS(t.TempDir()) // the fixture checks the original at the end
	fixture.RunIn(t, store.Root, "cp -a . "+copied.Root+" && find "+copied.Root+" -type f -exec touch -d '1 hour ago' {} +")
	store = copied
	runOld("gc", "--from", store.URL(), "--yes", "--volume-is-gone", volume, volume)
	left, err := store.Objects("", "")
	p.Must(err)
	fixture.Unchanged(t, summaries, left)
	awaitStatus("has no volume")
	_, err = p.Daemon.Do(p.Ctx, "gc", "--from", store.URL(), "--yes", "--volume-is-gone", volume, volume)
	p.Must(err)
	if left, err := store.Objects("", ""); err != nil || len(left) > 0 || len(summaries) != 1 {
		t.Errorf("of %v, the store still has %v: %v", summaries, left, err)
	}
}
