//go:build ci

package fs

import (
	"bytes"
	"os"
	"testing"
)

// One O_DIRECT call with more pieces than may run concurrently transfers the right bytes, both from
// the store and into a local file.
func TestLargeDirectCalls(t *testing.T) {
	inBothModes(t, func(t *testing.T, mode func(*mountConfig)) {
		const size = (maxDirectRequests + 16) << 20
		m := tieredTest(t, mode, func(c *mountConfig) { c.options.FetchTimeout = -1 })
		m.fill(1, size)
		m.tierOut()
		target := m.path("copy")
		check(t, <-launch(t, command("dd", "if="+m.path(segmentPath(0)), "of="+target, "bs=64M", "iflag=direct", "oflag=direct", "status=none")).ended)
		if got, err := os.ReadFile(target); err != nil || !bytes.Equal(got, pattern(size, 0)) {
			t.Errorf("the copy has %d bytes, and differs: %v", len(got), err)
		}
	})
}
