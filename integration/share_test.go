package integration

import (
	"os"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/rig"
)

// TestReplicasShareSegments checks that the store has one copy of each segment that three mounts
// share. Each mount evicts the segments and reads them back. One mount deletes a partition and one
// disappears permanently, and the others lose nothing.
func TestReplicasShareSegments(t *testing.T) {
	store := rig.FS(t.TempDir())
	settings := "[retention]\ndelete_grace = \"0 s\"\n"
	store.Env = append(store.Env, "TIERFS_STORE_SHARE=replicas")
	var all []*plain
	for range 3 {
		p := newPlain(t, store, settings, "orders", "gone")
		p.mount()
		p.evict()
		all = append(all, p)
	}
	objects, err := store.Objects("/_shared/replicas/", ".log")
	all[0].must(err)
	if sealed := 2 * (segmentsOf - 1); len(objects) != sealed {
		t.Errorf("%d objects of %d segments", len(objects), sealed)
	}
	first := all[0]
	for _, name := range first.segmentsIn("gone") {
		first.must(os.Remove(first.view(name)))
		first.must(os.Remove(first.view(strings.TrimSuffix(name, ".log") + ".index")))
	}
	first.eventually("its holds are given back", func() bool {
		refs, err := store.Objects("/gone-0/", ".ref")
		first.must(err)
		return len(refs) == 2*(segmentsOf-1)
	})
	all[1].stop() // it never comes back
	for _, name := range append(all[2].segmentsIn("orders"), all[2].segmentsIn("gone")...) {
		all[2].whole(name)
	}
	for _, name := range first.segmentsIn("orders") {
		first.whole(name)
	}
	if findings := all[2].check("--deep"); len(findings) > 0 {
		t.Errorf("findings: %v", findings)
	}
}
