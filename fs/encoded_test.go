//go:build nightly

package fs

import (
	"testing"

	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/bucket/remote/remotetest"
)

// TestModelWithEvictions again, with two of three uploads compressed.
func TestModelWithEncodedObjects(t *testing.T) {
	compression := remotetest.Cycle(remote.Compressed, remote.Compressed, remote.Plain)
	var plain, encoded int
	modelWithEvictions(t, func(t *testing.T) *tieredMount {
		m := tieredTest(t, func(c *mountConfig) {
			c.options.Store = c.options.Store.WithCompression(compression)
		})
		t.Cleanup(func() {
			p, e := remotetest.Count(t, m.store)
			plain, encoded = plain+p, encoded+e
		})
		return m
	})
	if plain == 0 || encoded == 0 {
		t.Errorf("%d plain and %d encoded segments were stored", plain, encoded)
	}
}
