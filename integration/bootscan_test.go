package integration

import (
	"fmt"
	"os"
	"os/exec"
	"testing"
)

// bootOf makes the test binary simulate a broker's startup. Its arguments are segments, each
// followed by a reference copy.
const bootOf = "TIERFS_TEST_BOOT"

// runBoot opens all segments for writing, as brokers do that append to existing files, and then
// reads each segment completely.
func runBoot(args []string) {
	var open []*os.File // kept open until the process exits
	for i := 0; i < len(args); i += 2 {
		f, err := os.OpenFile(args[i], os.O_RDWR|os.O_CREATE, 0o644)
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		open = append(open, f)
	}
	args = append([]string{"read", fmt.Sprint(len(open))}, args...)
	runReader(args)
}

// TestBootScan starts a broker that reads all of its segments, which exceed the cache. Data that a
// running broker reads repeatedly must stay cached.
func TestBootScan(t *testing.T) {
	t.Parallel()
	// A trim leaves 80 % of the cache, and the scan may use 25 %. The 15 MB of large-hot fit beside it.
	p := newPlain(t, fsStore(t), "[cache]\nchunk_size = \"1 MiB\"\nsize = \"32 MiB\"\n", "large-hot", "large-a", "large-b", "held")
	var files []string
	for _, topic := range []string{"large-hot", "large-a", "large-b"} {
		files = append(files, p.copies(topic)...)
	}
	p.mount()
	p.evict()
	p.roll("held-0") // a process that creates a segment counts as a broker
	hot := p.segmentsIn("large-hot")
	for _, name := range hot {
		p.warm(name)
	}
	fetched := func(topic string) float64 { return p.metric("tierfs_fetched_bytes_total", "topic", topic) }
	before := fetched("large-hot")
	boot := exec.CommandContext(p.ctx, os.Args[0], files...)
	boot.Env = append(os.Environ(), bootOf+"=1")
	p.forget(files)
	if out, err := boot.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if n, all := fetched("large-a")+fetched("large-b"), 6*len(p.logs[hot[0]]); n < float64(all) {
		t.Errorf("%v bytes were fetched of %d", n, all)
	}
	for _, name := range hot {
		p.whole(name)
	}
	if n := fetched("large-hot") - before; n != 0 {
		t.Errorf("%v bytes are fetched again that were read before", n)
	}
	p.stop()
}
