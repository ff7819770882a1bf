package tier

import (
	"fmt"
	"testing"
)

// An identity that was written anew from the names in the store is one that the first release refuses, as the lost one
// was, if records say so; and what such segments have in the store goes with them.
func TestFormComesBack(t *testing.T) { bubble(t, testFormComesBack) }

func testFormComesBack(t *testing.T) {
	w := oddWorld(t, damages["torn"])
	w.remote(0)
	id := w.v.Identity()
	w.close()
	w.write(".tierfs/volume", fmt.Appendf(nil, `{"id":%q,"name":%q}`, id.ID, id.Name))
	w.open()
	w.wantRefusedByReleased()
	w.do(w.v.Unlink(w.dir("t-0"), name(0)))
	w.retireAll()
	if keys := w.store.Keys(); len(keys) != 2 { // the owner object and the sign of life
		t.Errorf("the store has %v", keys)
	}
}
