//go:build system

package deleted

import (
	"testing"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/volume"
)

// The marker of an evicted segment stays with its other hard link, as from cp -al. A file that replaces
// the segment thus cannot take the marker over, and the segment counts as removed.
func TestReplacedSegmentWithAnotherLink(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		b := w.everyState("a", 1)
		name := backing.SegmentName(0)
		b.appendTo(partition, "edited", []byte("damage"))
		b.In(partition, func(d volume.Dir) {
			ns := b.volume.Namespace
			segment, err := ns.Lookup(d, name)
			b.must(err)
			defer segment.File.Release()

			link, err := ns.Link(segment.File, d, "backup")
			b.must(err)
			link.File.Release()
			b.must(ns.Rename(d, "edited", d, name, 0))
		})

		b.rm(partition + "/backup")
		b.wantKeptAsRemoved()
	})
}
