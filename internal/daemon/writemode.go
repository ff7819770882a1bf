package daemon

import (
	"fmt"

	"github.com/tierfs/tierfs/fs"
	"github.com/tierfs/tierfs/holder"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/preflight"
)

// Modes of writing.
const (
	through   = "through"   // each write reaches the local file before it is answered
	writeback = "writeback" // the kernel gathers writes, and sends them later
)

// writes is how a mount treats what the broker appends, and why not better.
type writes struct {
	mode string // through or writeback
	why  string // why not writeback; "" if that is so, or through was asked for
}

// mayGather says whether the kernel is to gather writes, as far as that is known before
// the volume is open, and why not. For a mount that is taken over it was decided long ago.
func (d *daemon) mayGather() (may bool, why string) {
	switch {
	case d.takeover:
		_, reply := d.table.Init()
		return fs.GathersWrites(reply), ""
	case d.cfg.Mount.Writes == through:
		return false, ""
	case d.keep.Kind() == holder.None:
		return false, "there is no supervisor, so dirty pages would be lost if the daemon died"
	case d.sysWasReadOnly:
		return false, "/sys is read-only, so tierfs cannot limit the kernel's dirty pages"
	case !fs.Lockable():
		return false, "memory cannot be locked; raise LimitMEMLOCK"
	case preflight.QuotaRefuses(d.source.FD):
		return false, "the backing disk enforces quotas, and a quota error during write-back could not be reported to the broker"
	case preflight.FileSizeLimited():
		return false, "this process has a file size limit; set LimitFSIZE=infinity"
	}
	return true, ""
}

// gathers is the same for the open volume, which was opened by what mayGather said and
// needs a reserve for what the kernel gathers.
func (d *daemon) gathers() (bool, string) {
	switch {
	case d.dirty == 0:
		return false, d.writes.why
	case !d.takeover && d.volume.LateReserve() < d.dirty:
		return false, fmt.Sprintf("the disk has too little free space to reserve %s for the kernel's dirty pages", human.Size(d.dirty))
	}
	return true, ""
}

// recordWriteMode notes which mode of writing the mount got, and why it is not writeback. It fails if the settings insist on writeback
// and a new mount did not get it.
func (d *daemon) recordWriteMode(why string) error {
	d.writes = writes{mode: through, why: why}
	switch {
	case d.server == nil: // it was not even tried
	case d.server.Writeback():
		d.writes = writes{mode: writeback}
	case why != "" || d.cfg.Mount.Writes == through || d.takeover:
	default:
		d.writes.why = "the kernel did not enable the write-back cache"
	}
	if d.writes.mode == through && d.volume != nil {
		d.volume.WritesThrough()
	}
	if d.cfg.Mount.Writes == writeback && d.writes.mode != writeback && !d.takeover {
		return fmt.Errorf("mount.writes = %q: %s; use \"auto\" or \"through\"", writeback, d.writes.why)
	}
	return nil
}
