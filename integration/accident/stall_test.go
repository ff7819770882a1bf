//go:build system

package accident

import (
	"path/filepath"
	"slices"

	"github.com/tierfs/tierfs/integration/internal/loopdisk"
	"github.com/tierfs/tierfs/metrics/status"
)

// mountDisk mounts a new file system on a directory of the world.
func (w *world) mountDisk(name string) {
	image, point := filepath.Join(w.dir, name+".img"), w.mkdir(name)
	w.must(loopdisk.Format(w.ctx, image, 256<<20))
	w.must(loopdisk.Mount(image, point, "", false))
	w.disk = point
}

// stalledDisk freezes the first broker's disk until its status says so. The status must claim nothing
// meanwhile, and have no problem afterwards.
func stalledDisk(w *world, _ *stored) obsolete {
	n := w.nodes[0]
	var last status.Status
	isStalled := func() bool {
		var err error
		last, err = n.client.LastStatus(w.ctx, false)
		w.must(err)
		return slices.ContainsFunc(last.Problems, func(p status.Problem) bool { return p.Code == "disk-stalled" })
	}

	thaw := loopdisk.Freeze(w.t, w.disk)
	w.await("the status reports the stall", isStalled)
	if last.Backup != nil && last.Backup.AgeSeconds == 0 {
		w.report(overclaimed, "the backup has no age during a stall")
	}

	thaw()
	w.await("the stall has ended", func() bool { return !isStalled() })
	return obsolete{}
}

// writeThrough is for a disk that is too small for the reserve of the write-back cache.
func writeThrough(p *plan) { p.writes = through }
