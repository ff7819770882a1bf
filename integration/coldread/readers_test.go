//go:build nightly

package coldread

import (
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/testutil/seedtest"
)

// longTimeouts sets timeouts that are long enough for a busy machine with many waiting reads.
const longTimeouts = "[fetch]\ntimeout = \"5 m\"\nbusy_timeout = \"5 m\"\n"

// largePlain is an evicted partition of large segments, and for each of them its path and that of a
// copy.
func largePlain(t *testing.T, settings string) (p *fixture.Plain, files []string) {
	p = fixture.NewPlain(t, fixture.FSStore(t), longTimeouts+settings, "large")
	files = referenceCopies(p, "large")
	p.Mount()
	p.Evict()
	return p, files
}

// TestColdReaders has many processes read evicted segments concurrently, with every method and
// across chunk and segment boundaries. Each reads the correct bytes, and no byte is fetched twice.
func TestColdReaders(t *testing.T) {
	t.Parallel()
	p, files := largePlain(t, "[cache]\nchunk_size = \"1 MiB\"\n")
	before := p.Metric("tierfs_fetched_bytes_total", "topic", "large")
	random := seedtest.Rand(t)
	runReaders(p, random, 4, files[:2])
	dropPages(p, files)
	runReaders(p, random, 1, files)
	var total float64
	for _, name := range p.SegmentsIn("large")[:fixture.SegmentsPerPartition-1] { // the active one is local
		total += float64(len(p.Logs[name]))
	}
	if got := p.Metric("tierfs_fetched_bytes_total", "topic", "large") - before; got > total {
		t.Errorf("%v bytes were fetched of %v", got, total)
	}
	p.Stop()
}

// TestKilledWhileFetching kills the daemon while it fetches and writes chunks, with a cache that is smaller
// than the data. No reader gets an error or a wrong byte.
func TestKilledWhileFetching(t *testing.T) {
	t.Parallel()
	p, files := largePlain(t, "[cache]\nchunk_size = \"1 MiB\"\nsize = \"8 MiB\"\n")
	kills := 5
	if fixture.Soak() {
		kills = 200
	}
	moments := seedtest.Rand(t)
	random := rand.New(rand.NewPCG(moments.Uint64(), 0))
	stop, read := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(read)
		for {
			select {
			case <-stop:
				return
			default:
				dropPages(p, files)
				runReaders(p, random, 1, files)
			}
		}
	}()
	for range kills {
		began := p.Metric("tierfs_fetched_bytes_total", "topic", "large")
		p.Eventually("a fetch", func() bool { return p.Metric("tierfs_fetched_bytes_total", "topic", "large") > began })
		time.Sleep(time.Duration(moments.Int64N(int64(20 * time.Millisecond)))) // a random moment
		p.KillDaemon()
	}
	close(stop)
	<-read
	dropPages(p, files)
	runReaders(p, random, 1, files)
	p.Stop()
}

// runReaders reads the files concurrently, with the given number of processes per method.
func runReaders(p *fixture.Plain, random *rand.Rand, each int, files []string) {
	p.T.Helper()
	var all sync.WaitGroup
	seed := random.Uint64()
	for way := range readMethods {
		for i := range each {
			all.Go(func() {
				cmd := exec.CommandContext(p.Ctx, os.Args[0], append([]string{way, strconv.FormatUint(seed+uint64(i), 10)}, files...)...)
				cmd.Env = append(os.Environ(), readerOf+"=1")
				if out, err := cmd.CombinedOutput(); err != nil {
					p.T.Errorf("%v: %s", err, out)
				}
			})
		}
	}
	all.Wait()
}
