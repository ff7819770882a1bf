package daemon

import (
	"fmt"

	"github.com/tierfs/tierfs/fs"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/linux"
)

// The cap on dirty bytes, which the kernel has accepted but not yet written back to the backing
// file, is 1/dirtyDiskDivisor of the disk, within these bounds. The cap must be high enough to keep
// a disk busy, but the reserve has to absorb that many bytes when the disk is full. With many
// active partitions, the cap rises further: see maxRaisedDirty.
const (
	maxDirtyCap      = 128 << 20
	minDirtyCap      = 4 << 20
	dirtyDiskDivisor = 32
)

// dirtyCap returns the cap on dirty bytes for a mount whose backing directory is dir. A cap of 0
// means that the write-back cache must not be used, and why then gives the reason. At a takeover
// the cap is never 0, because the mount already uses the write-back cache. memory is the memory
// limit of this process, or 0 if there is none.
func dirtyCap(dir int, takeover bool, memory int64) (most int64, why string, err error) {
	disk, err := linux.SpaceOf(dir)
	if err != nil {
		return 0, "", fmt.Errorf("size of the backing disk: %w", err)
	}
	share := max(disk.Size/dirtyDiskDivisor, minDirtyCap)
	if fs.HasDirtyLimit() {
		return min(share, maxDirtyCap), "", nil
	}
	own, err := fs.OwnDirtyLimit()
	most, why = capWithoutMaxBytes(own, err, share, memory, takeover)
	return most, why, nil
}

// capWithoutMaxBytes implements dirtyCap for a kernel that accepts no limit in bytes. own is the
// kernel's own limit on dirty bytes, which is unknown if err is set. share is how much the disk can
// spare for a reserve.
func capWithoutMaxBytes(own int64, err error, share, memory int64, takeover bool) (most int64, why string) {
	if takeover {
		return max(own, minDirtyCap), ""
	}
	if err != nil {
		return 0, "the kernel's limit on dirty pages is unknown: " + err.Error()
	}
	if own > share {
		return 0, fmt.Sprintf("this kernel may keep %s of dirty pages, which is too much to reserve "+
			"on this disk; lower vm.dirty_bytes, or use Linux 6.8 or later", human.Size(own))
	}
	if tooMuchDirty(own, memory) {
		return 0, fmt.Sprintf("this kernel may keep %s of dirty pages, which is too much for "+
			"a memory limit of %s; lower vm.dirty_bytes, or use Linux 6.8 or later", human.Size(own), human.Size(memory))
	}
	return own, ""
}

// DirtyReserve estimates how many bytes a mount reserves for write-back on a disk of the given size.
func DirtyReserve(diskSize int64) int64 {
	return min(max(diskSize/dirtyDiskDivisor, minDirtyCap), maxDirtyCap) * 5 / 4
}
