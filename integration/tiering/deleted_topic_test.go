//go:build nightly

package tiering

import (
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// TestDeletedTopic shows that the broker's delete reaches the store, after the grace and for this
// topic only. Other tests delete from a directory (TestBrokersOwnWork).
func TestDeletedTopic(t *testing.T) {
	t.Parallel()
	tested := fixture.Stores[1:]
	if fixture.Soak() {
		tested = fixture.Stores
	}
	for _, store := range tested {
		t.Run(store.Name, func(t *testing.T) {
			t.Parallel()
			f := fixture.NewNode(t, store.Open(t), rig.Options{Binary: fixture.RaceBinary, Settings: "[retention]\ndelete_grace = \"2 s\"\n"})
			f.MustUp()
			for _, name := range []string{"kept", "gone"} {
				f.MustDo("create", "topic="+name, "partitions=2", "config.segment.bytes=1048576")
				f.MustDo("produce", "topic="+name, "records=8000")
			}
			f.Evict()
			kept, gone := f.Objects("kept-"), f.Objects("gone-")
			if len(kept) < 4 || len(gone) < 4 {
				f.T.Fatalf("objects: %v, %v", kept, gone)
			}
			f.MustDo("delete", "topic=gone")
			f.Eventually("objects of the deleted topic go", func() (bool, error) {
				left, err := f.Store.Objects("gone-", "")
				return len(left) == 0, err
			})
			f.Eventually("directories of the deleted topic go", func() (bool, error) {
				found := false
				for path := range f.Segments() {
					found = found || strings.HasPrefix(path, "gone-")
				}
				return !found, nil
			})
			fixture.Unchanged(f.T, kept, f.Objects("kept-"))
			f.Must(f.DropPages())
			f.MustDo("consume", "topic=kept")

			f.MustDo("create", "topic=gone", "partitions=1") // a new topic with the same name has separate data
			f.MustDo("produce", "topic=gone", "records=2000")
			f.MustDo("consume", "topic=gone")
		})
	}
}
