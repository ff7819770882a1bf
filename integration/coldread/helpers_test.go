//go:build system

package coldread

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// cachedOn are two evicted partitions of large segments, and a cache on a disk.
func cachedOn(t *testing.T, disk string) (p *fixture.Plain, known, fresh []string) {
	t.Helper()
	settings := fmt.Sprintf("[cache]\npath = %q\nchunk_size = \"1 MiB\"\nsize_percent = 100\n", filepath.Join(disk, "cache"))
	settings += "[fetch]\nmemory = \"128 MiB\"\n" // by default, memory could keep all that the disk refuses
	p = fixture.NewPlain(t, fixture.FSStore(t), settings, "large", "larger")
	p.Mount()
	p.Evict()
	return p, p.SegmentsIn("large"), p.SegmentsIn("larger")
}

// countGets is how many GETs there were.
func countGets(p *fixture.Plain) float64 {
	p.T.Helper()
	return p.Metric("tierfs_store_requests_total", "op", "get")
}

// warm reads a segment until no byte of it comes from the store.
func warm(p *fixture.Plain, name string) {
	p.T.Helper()
	p.Eventually(name+" is cached", func() bool {
		before := countGets(p)
		p.VerifySegment(name)
		return countGets(p) == before
	})
}

const (
	// backfilled is how many records each partition has.
	backfilled = 300
	// calmRate is the number of records produced per second. It is low enough that records never
	// queue.
	calmRate = 10
	// coldLimit is how long a read of evicted data may wait under Kafka.
	coldLimit = 20 * time.Second
)
