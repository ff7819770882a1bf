//go:build system

package crash

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/tiertest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// withoutSpace fills the disk just before an upload writes its intent, and kills the daemon when it
// releases the reserve. Recovery then runs on a full disk.
func withoutSpace(t *testing.T, at point) {
	disk := tiertest.SmallDisk(t, 0)
	v := newVolume(t, disk, crash, through)
	v.must(v.restart())
	process, from := v.daemon.Process(), v.daemon.Log().Len()
	v.order("hold upload:intent")
	v.must(v.newPartition(uploaded.prefix()).fill())
	ctx, cancel := context.WithTimeout(v.ctx, wait.Timeout())
	defer cancel()
	v.must(v.daemon.Log().Await(ctx, process, from, "holding at upload:intent\n"))
	eaten := filepath.Join(disk, "eaten")
	v.must(tiertest.Fill(eaten))
	v.order(at.order(v.verb))
	v.must(v.died(process, from, at.name()))
	v.must(v.restart())
	v.compareAll("with a full disk")
	v.check("with a full disk")
	v.must(os.Remove(eaten))
	v.awaitIdle("with free space again")
	v.must(v.daemon.Stop())
}
