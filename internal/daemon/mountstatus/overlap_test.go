package mountstatus

import (
	"slices"
	"testing"

	"github.com/tierfs/tierfs/marker"
)

// Upload 1 is attached twice beside its source. The source of 2 is deleted, and so is the copy of 3.
func TestOverlap(t *testing.T) {
	source, copied := marker.NewIncarnation(), marker.NewIncarnation()
	use := func(id marker.UploadID, by marker.Incarnation) marker.Marker {
		return marker.Marker{UploadID: id, Incarnation: by, Size: 1 << (4 * id)}
	}
	current := []marker.Marker{use(1, source), use(1, copied), use(1, copied), use(2, copied), use(3, source), use(4, source)}
	removed := []marker.Marker{use(2, source), use(2, source), use(3, copied), use(5, source)}
	got := overlapOf(slices.Values(current), slices.Values(removed), map[marker.Incarnation]bool{copied: true})
	if got != (overlap{current: 0x20, removed: 0x1100}) {
		t.Errorf("got %+v", got)
	}
}
