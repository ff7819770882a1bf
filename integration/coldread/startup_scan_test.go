//go:build nightly

package coldread

import (
	"os"
	"os/exec"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// TestBootScan starts a broker that reads all of its segments, which exceed the cache. Data that a
// running broker reads repeatedly must stay cached.
func TestBootScan(t *testing.T) {
	t.Parallel()
	// A trim leaves 80 % of the cache, and the scan may use 25 %. The 15 MB of large-hot fit beside it.
	p := fixture.NewPlain(t, fixture.FSStore(t), "[cache]\nchunk_size = \"1 MiB\"\nsize = \"32 MiB\"\n", "large-hot", "large-a", "large-b", "held")
	var files []string
	for _, topic := range []string{"large-hot", "large-a", "large-b"} {
		files = append(files, referenceCopies(p, topic)...)
	}
	p.Mount()
	p.Evict()
	p.Roll("held-0") // a process that creates a segment counts as a broker
	hot := p.SegmentsIn("large-hot")
	for _, name := range hot {
		warm(p, name)
	}
	fetched := func(topic string) float64 { return p.Metric("tierfs_fetched_bytes_total", "topic", topic) }
	before := fetched("large-hot")
	boot := exec.CommandContext(p.Ctx, os.Args[0], files...)
	boot.Env = append(os.Environ(), bootOf+"=1")
	dropPages(p, files)
	if out, err := boot.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if n, all := fetched("large-a")+fetched("large-b"), 6*len(p.Logs[hot[0]]); n < float64(all) {
		t.Errorf("%v bytes were fetched of %d", n, all)
	}
	for _, name := range hot {
		p.VerifySegment(name)
	}
	if n := fetched("large-hot") - before; n != 0 {
		t.Errorf("%v bytes are fetched again that were read before", n)
	}
	p.Stop()
}
