//go:build system

package fs

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/metrics"
)

// With the write-back cache, the kernel sends a GETATTR before each write(2) into a segment that
// the broker copies from another log directory, so that the write can be delayed. It sends none for
// other segments, or once the copy has been renamed to the partition's name.
func TestGetAttrBeforeWritesOfMovingReplica(t *testing.T) {
	m := tieredTest(t, withWriteback, func(c *mountConfig) { c.options.Layout = layout.Kafka })
	m.fill(1, 1000)
	const copied = "m-0.0123456789abcdef0123456789abcdef-future"
	check(t, os.Mkdir(m.path(copied), 0o755))
	write := func(path string) func() {
		f, err := os.Create(m.path(path))
		check(t, err)
		t.Cleanup(func() { _ = f.Close() })
		return func() {
			_, err := f.WriteString("x")
			check(t, err)
		}
	}
	moving, other := write(filepath.Join(copied, "00000000000000000000.log")), write("t-0/00000000000000002000.log")
	other() // the kernel may ask before the first write for other reasons
	getAttrs := func(write func()) (times int64) {
		before := m.count(metrics.OpGetAttr)
		for range 3 {
			write()
		}
		return int64(m.count(metrics.OpGetAttr) - before)
	}
	if n := getAttrs(moving); n != 3 {
		t.Errorf("the kernel sent %d requests before 3 writes into a copy", n)
	}
	if n := getAttrs(other); n != 0 {
		t.Errorf("the kernel sent %d requests before 3 writes into another partition", n)
	}
	check(t, os.Rename(m.path(copied), m.path("m-0")))
	moving()
	if n := getAttrs(moving); n != 0 {
		t.Errorf("the kernel sent %d requests before 3 writes after the move", n)
	}
	// Kafka may confirm that a replica is a copy only after the broker has begun to write it.
	m.volume.Table.SetCopying("t-0", true)
	check(t, wait.Until(t.Context(), func() (bool, error) { return getAttrs(other) == 3, nil }))
}
