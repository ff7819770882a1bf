//go:build nightly

package cluster

import (
	"os"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// TestReplicasShareSegments checks that the store has one copy of each segment that three mounts
// share. Each mount evicts the segments and reads them back. One mount deletes a partition and one
// disappears permanently, and the others lose nothing.
func TestReplicasShareSegments(t *testing.T) {
	store := rig.FS(t.TempDir())
	settings := "[retention]\ndelete_grace = \"0 s\"\n"
	store.Env = append(store.Env, "TIERFS_STORE_SHARE=replicas")
	var all []*fixture.Plain
	for range 3 {
		p := fixture.NewPlain(t, store, settings, "orders", "gone")
		p.Mount()
		p.Evict()
		all = append(all, p)
	}
	objects, err := store.Objects("/_shared/replicas/", ".log")
	all[0].Must(err)
	if sealed := 2 * (fixture.SegmentsPerPartition - 1); len(objects) != sealed {
		t.Errorf("%d objects of %d segments", len(objects), sealed)
	}
	first := all[0]
	for _, name := range first.SegmentsIn("gone") {
		first.DeleteLog(name)
		first.Must(os.Remove(first.View(strings.TrimSuffix(name, ".log") + ".index")))
	}
	first.Eventually("its references are released", func() bool {
		refs, err := store.Objects("/gone-0/", ".ref")
		first.Must(err)
		return len(refs) == 2*(fixture.SegmentsPerPartition-1)
	})
	all[1].Stop() // it never comes back
	for _, name := range append(all[2].SegmentsIn("orders"), all[2].SegmentsIn("gone")...) {
		all[2].VerifySegment(name)
	}
	for _, name := range first.SegmentsIn("orders") {
		first.VerifySegment(name)
	}
	if findings := all[2].Check("--deep"); len(findings) > 0 {
		t.Errorf("findings: %v", findings)
	}
}
