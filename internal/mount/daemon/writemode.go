package daemon

import (
	"fmt"

	"github.com/tierfs/tierfs/fs"
	"github.com/tierfs/tierfs/holder"
	"github.com/tierfs/tierfs/internal/base/human"
	"github.com/tierfs/tierfs/internal/mount/preflight"
)

// Write modes.
const (
	through   = "through"   // each write reaches the backing file before it returns
	writeback = "writeback" // writes go through the kernel's write-back cache
)

// writeMode is the write mode of a mount, with the reason if write-back could not be used.
type writeMode struct {
	mode string // through or writeback
	why  string // empty if the mode is writeback, or if through was configured
}

// writebackAllowed reports whether the mount may use the write-back cache, judged by the conditions
// that are known before the volume is open. If not, why gives the reason. A takeover keeps the mode
// of the existing mount.
func (d *daemon) writebackAllowed() (allowed bool, why string) {
	switch {
	case d.takeover:
		_, reply := d.table.Init()
		return fs.UsesWritebackCache(reply), ""
	case d.cfg.Mount.Writes == through:
		return false, ""
	case d.keeper.Kind() == holder.None:
		return false, "there is no supervisor, so dirty pages would be lost if the daemon died"
	case d.sysWasReadOnly:
		return false, "/sys is read-only, so tierfs cannot limit the kernel's dirty pages"
	case !fs.Lockable():
		return false, "memory cannot be locked; raise LimitMEMLOCK"
	case preflight.QuotaRefuses(d.dir.FD):
		return false, "the backing disk enforces quotas, and a quota error during write-back could not be reported to the broker"
	case preflight.FileSizeLimited():
		return false, "this process has a file size limit; set LimitFSIZE=infinity"
	}
	return true, ""
}

// useWriteback makes the final decision on the write-back cache once the volume is open. In
// addition to writebackAllowed, it requires a reserve that can absorb the dirty pages.
func (d *daemon) useWriteback() (bool, string) {
	switch {
	case d.maxDirty == 0:
		return false, d.writes.why
	case !d.takeover && d.volume.Disk.Reserve.ForWriteback() < d.maxDirty:
		return false, fmt.Sprintf("the disk has too little free space to reserve %s for the kernel's dirty pages", human.Size(d.maxDirty))
	}
	return true, ""
}

// recordWriteMode records the write mode that the mount got, and the reason if it is not writeback.
// It fails if the settings require writeback and a new mount did not get it.
func (d *daemon) recordWriteMode(why string) error {
	d.writes = writeMode{mode: through, why: why}
	switch {
	case d.server == nil: // the mount was not attempted
	case d.server.Writeback():
		d.writes = writeMode{mode: writeback}
	case why != "" || d.cfg.Mount.Writes == through || d.takeover:
	default:
		d.writes.why = "the kernel did not enable the write-back cache"
	}
	if d.writes.mode == through && d.volume != nil {
		d.volume.Disk.Reserve.NoWriteback()
	}
	if d.cfg.Mount.Writes == writeback && d.writes.mode != writeback && !d.takeover {
		return fmt.Errorf("mount.writes = %q: %s; use \"auto\" or \"through\"", writeback, d.writes.why)
	}
	return nil
}
