//go:build system

package upload

import (
	"testing"
	"time"

	"github.com/tierfs/tierfs/upload/evict"
)

// Segments that the broker copies here from another log directory are evicted before they fill the
// disk, regardless of retention and disk_high_percent. Other partitions stay local, and so does a
// copy for which there is enough free space.
func TestMovingSegmentsAreEvictedEarly(t *testing.T) {
	const copied = "m-0.0123456789abcdef0123456789abcdef-future"
	for name, c := range map[string]struct {
		free int64
		want string
	}{
		"small": {4096, "rrrl"},
		"large": {1 << 30, "uuul"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(w *world) {
				w.fill(copied, 3)
				w.fill("a-0", 3)
				w.checkpoint(map[string]uint64{"m-0": 1000, "a-0": 1000})
				w.opt.Disk = func() (evict.Disk, error) { return evict.Disk{Used: 1 << 30, Total: 1<<30 + c.free}, nil }
				w.open()
				w.after(time.Minute)
				w.want(copied, c.want)
				w.want("a-0", "uuul")
			})
		})
	}
}

// The same applies to a replica while the broker copies it from another broker.
func TestCopiedReplicaIsEvictedEarly(t *testing.T) {
	bubble(t, func(w *world) {
		for _, dir := range []string{"copying-0", "done-0"} {
			w.fill(dir, 3)
		}
		w.checkpoint(map[string]uint64{"copying-0": 1000, "done-0": 1000})
		w.opt.Disk = func() (evict.Disk, error) { return evict.Disk{Used: 1 << 30, Total: 1<<30 + 4096}, nil }
		w.open()
		table := w.b.volume.Table
		table.SetCopying("copying-0", true)
		table.SetCopying("done-0", true)
		table.SetCopying("done-0", false)
		w.after(time.Minute)
		w.want("copying-0", "rrrl")
		w.want("done-0", "uuul")
	})
}
