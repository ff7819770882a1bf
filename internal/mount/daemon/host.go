package daemon

import (
	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/fs"
	"github.com/tierfs/tierfs/internal/mount/preflight"
)

// hostStatus returns the limits that the host imposes on this daemon.
func (d *daemon) hostStatus() admin.Host {
	limit := d.limits.Limit()
	var fixedDirty int64
	if d.server.Writeback() && limit.Bytes > 0 && !fs.HasDirtyLimit() {
		fixedDirty = d.maxDirty
	}
	return admin.Host{
		SysReadOnly: d.sysWasReadOnly || preflight.SysReadOnly(),
		MemoryLimit: limit.Bytes, MemoryLimitFile: limit.File,
		MemoryNeeds: memoryNeeds(d.memory.Bytes, limit.Bytes, fixedDirty),
	}
}
