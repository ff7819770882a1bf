package daemon

import (
	"fmt"

	"github.com/tierfs/tierfs/fs"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/reserve"
)

// Limits in bytes of what the kernel may have accepted and not sent to the local file: enough to keep a disk busy, and what the reserve has to take
// when the disk is full. On a small disk it is a share of it.
const (
	mostDirty  = 128 << 20
	leastDirty = 4 << 20
	dirtyShare = 32
)

// dirtyCap returns how much the kernel may gather for a mount whose source is on the disk of a directory. 0 means that it must not gather anything, and
// why says the reason. A mount that was taken over gathers already, whatever its limit is now. memory is the limit of this process; 0 means none.
func dirtyCap(dir int, takeover bool, memory int64) (most int64, why string, err error) {
	disk, err := reserve.SpaceOf(dir)
	if err != nil {
		return 0, "", fmt.Errorf("size of the backing disk: %w", err)
	}
	share := max(disk.Size/dirtyShare, leastDirty)
	if fs.HasDirtyLimit() {
		return min(share, mostDirty), "", nil
	}
	own, err := fs.OwnDirtyLimit()
	most, why = capWithoutMaxBytes(own, err, share, memory, takeover)
	return most, why, nil
}

// capWithoutMaxBytes is the decision of dirtyCap for a kernel that takes no limit in bytes. own is how much that kernel may gather, unless err
// says why this is not known. share is how much the disk can spare for a reserve.
func capWithoutMaxBytes(own int64, err error, share, memory int64, takeover bool) (most int64, why string) {
	if takeover {
		return max(own, leastDirty), ""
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
	return min(max(diskSize/dirtyShare, leastDirty), mostDirty) * 5 / 4
}
