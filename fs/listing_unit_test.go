package fs

import (
	"slices"
	"testing"

	"github.com/tierfs/tierfs/internal/volume"
)

// Names with the same hash have different offsets, always in the same order.
func TestOffsets(t *testing.T) {
	names := []volume.ListEntry{{Name: "c"}, {Name: "b"}, {Name: "x"}, {Name: "a"}, {Name: "zero"}}
	got := assignOffsets(names, func(name string) uint64 {
		switch name {
		case "x":
			return ^uint64(0)
		case "zero":
			return 0
		}
		return 7 << 8
	})
	var order []string
	last := uint64(dotDotOffset)
	for _, e := range got {
		if e.off <= last || int64(e.off) < 0 {
			t.Errorf("%s has offset %#x after %#x", e.Name, e.off, last)
		}
		last = e.off
		order = append(order, e.Name)
	}
	if want := []string{"zero", "a", "b", "c", "x"}; !slices.Equal(order, want) {
		t.Errorf("got %v, want %v", order, want)
	}
}
