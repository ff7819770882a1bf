//go:build ci

package takeover

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/testutil/fakekafka"
)

// TestGuardedPartition appends to a partition for which Kafka reports no second replica, in a mount
// with the write-back cache. Each write reaches the backing file without a sync, also after a takeover,
// and the first write after the mount's death fails.
func TestGuardedPartition(t *testing.T) {
	t.Parallel()
	const segment = "/00000000000000000000.log"
	cluster := fakekafka.StartCluster(t, "cluster", 2)
	p := fixture.NamedPlain(t, fixture.FSStore(t), "volume", "cluster", 0, fmt.Sprintf("[kafka]\nbootstrap_servers = %q\nauto_seed = false\n", cluster.Address()))
	p.MountAs("writeback")

	p.Must(os.Mkdir(p.View("new-0"), 0o755))
	f, err := os.Create(p.View("new-0" + segment))
	p.Must(err)
	defer f.Close()

	size := int64(0)
	appendAndAwait := func() {
		for range 20 {
			p.Must(fixture.ErrorOf(f.WriteString("record")))
			size += int64(len("record"))
			began := time.Now()
			p.Eventually("the record is in the backing file", func() bool {
				info, err := os.Stat(p.Path("new-0" + segment))
				return err == nil && info.Size() == size
			})
			if took := time.Since(began); took > 10*time.Second { // the kernel alone takes 30 s
				t.Fatalf("the flush took %v", took)
			}
		}
	}
	appendAndAwait()
	p.KillDaemon()
	appendAndAwait()

	p.Must(p.Daemon.Kill())
	if _, err := f.WriteString("record"); !dead(err) {
		t.Errorf("a write to the dead mount returned %v", err)
	}
}
