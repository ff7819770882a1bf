//go:build system

package segments

import (
	"fmt"
	"testing"
)

// If the identity is recreated from the store, the markers raise its format version again. Deleting
// their segments deletes all their objects.
func TestFormatVersionIsRestored(t *testing.T) { bubble(t, testFormatVersionIsRestored) }

func testFormatVersionIsRestored(t *testing.T) {
	w := unverifiedWorld(t, damages["torn"])
	w.remote(0)
	id := w.v.Owner.Identity()
	w.close()
	w.write(".tierfs/volume", fmt.Appendf(nil, `{"id":%q,"name":%q}`, id.ID, id.Name))
	w.open()
	w.wantRefusedByReleased()
	w.do(w.v.Namespace.Unlink(w.dir("t-0"), name(0)))
	w.collectAll()
	if keys := w.store.Keys(); len(keys) != 2 { // the owner object and the heartbeat
		t.Errorf("the store has %v", keys)
	}
}
