//go:build nightly

package mount

import (
	"os"
	"os/exec"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// TestSignalStorm runs a Go program that is interrupted a thousand times a second and constantly
// preempted, both on a mount and on a plain directory. On the mount, it must read the correct bytes
// and get no additional errors.
func TestSignalStorm(t *testing.T) {
	p := fixture.NewPlain(t, fixture.FSStore(t), "[cache]\nsize = \"16 MiB\"\n", "cold", "held")
	native := t.TempDir()
	p.Must(os.CopyFS(native, os.DirFS(p.BackingDir)))
	p.Mount()
	p.Evict()
	for name, dir := range map[string]string{"native": native, "mount": p.BackingDir} {
		cmd := exec.CommandContext(p.Ctx, os.Args[0])
		cmd.Env = append(os.Environ(), stormAt+"="+dir+":"+native, "GOMAXPROCS=16")
		out, err := cmd.CombinedOutput()
		t.Logf("%s: %s", name, out)
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if n := p.Metric("tierfs_store_requests_total", "op", "get"); n == 0 {
		t.Error("nothing was read from the store")
	}
	p.Stop()
}
