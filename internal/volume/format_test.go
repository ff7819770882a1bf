package volume

import (
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/internal/backing"
)

// storedID returns the id as .tierfs/volume has it.
func (w *world) storedID() string {
	w.t.Helper()
	var file struct{ ID string }
	w.do(backing.ReadJSON(w.v.Disk.State, backing.VolumeFile, &file))
	return file.ID
}

func (w *world) wantCurrentFormat() {
	w.t.Helper()
	_, notHex := hex.DecodeString(w.storedID())
	version, err := backing.ReadFormat(w.v.Disk.State)
	if notHex == nil || version == 0 || err != nil {
		w.t.Errorf("the id is %s, and the format version %d: %v", w.storedID(), version, err)
	}
}

// A mount raises the format. A crash at any byte of that change preserves the identity.
func TestMountRaisesTheFormat(t *testing.T) { bubble(t, testMountRaisesTheFormat) }

func testMountRaisesTheFormat(t *testing.T) {
	w := newWorld(t, 3)
	w.wantCurrentFormat()
	w.remote(0)
	want, raised := w.v.Owner.Identity(), w.storedID()

	for _, written := range []int{0, 1, 16, 31} {
		w.close()
		w.write(".tierfs/volume", fmt.Appendf(nil, `{"id":%q,"name":%q}`, raised[:written]+want.ID[written:], want.Name))
		w.do(os.Remove(filepath.Join(w.path, ".tierfs/format")))
		w.open()
		if id := w.v.Owner.Identity(); id.ID != want.ID || w.storedID() != raised {
			t.Errorf("%d digits written: %+v, stored as %s", written, id, w.storedID())
		}
		w.wantCurrentFormat()
	}

	w.close()
	w.write(".tierfs/format", []byte(`{"version":99}`))
	root, err := os.Open(w.path)
	w.do(err)
	defer root.Close()
	if _, err := Open(t.Context(), Options{Root: int(root.Fd())}); !errors.Is(err, backing.ErrNewerFormat) {
		t.Errorf("a later format: %v", err)
	}
}
