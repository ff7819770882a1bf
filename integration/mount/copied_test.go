//go:build system

package mount

import (
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/broker/kafka"
)

// TestCopiedDirectoryWithoutABroker follows the advice for a copy whose checkpoints were written before
// its partitions, as by cp -r. No broker will write newer ones.
func TestCopiedDirectoryWithoutABroker(t *testing.T) {
	t.Parallel()
	p := fixture.NewPlain(t, fixture.FSStore(t), "", "a")
	p.Write("a-0/partition.metadata", kafka.FormatTopicFile("AAAAAAAAAAAAAAAAAAAAAg"))
	earlier := time.Now().Add(-time.Minute)
	for _, name := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		p.Must(os.Chtimes(p.Path(name), earlier, earlier))
	}
	p.Mount()
	name := p.SegmentsIn("a")[0]

	const advice = "touch *-checkpoint"
	wantExit(p, 0, advice, "evict", "--all")
	if isEvicted(p, name) {
		t.Fatalf("%s is evicted, although the checkpoints may be those of an earlier topic", name)
	}

	touch := exec.Command("sh", "-c", advice)
	touch.Dir = p.View("")
	p.Must(touch.Run())
	p.Evict()
	if !isEvicted(p, name) {
		t.Errorf("%s is not evicted", name)
	}
	p.VerifyAll()
}
