package volume

import (
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux"
)

// InWAL reports whether Iggy's write-ahead log has a hard link to a segment of the partition.
func (p *Partition) InWAL(s Segment) bool { return p.table.linkedByWAL(newLink(p.dir, s.Name())) }

// iggyWALPrefix begins the names of the directories in an Iggy partition that have its write-ahead log.
const iggyWALPrefix = "prepares-"

// linkedByWAL reports whether Iggy's write-ahead log has a hard link to the segment with a name. Until
// a checkpoint removes that link, the segment may have uncommitted messages, and a view change may
// truncate and refill it although a later segment exists (truncate_segment_tail in core/journal).
func (t *Table) linkedByWAL(l link) bool {
	if broker := t.Broker(); broker == nil || broker.Kind() != layout.Iggy || l.name == "" {
		return false
	}
	dir, err := t.disk.OpenDir(l.dir())
	if err != nil {
		return false
	}
	defer unix.Close(dir)

	var st unix.Stat_t
	if linux.Stat(dir, l.name, &st) != nil || st.Nlink < 2 {
		return false
	}
	names, _ := linux.Names(dir) // an unreadable directory shows no link
	for _, name := range names {
		if strings.HasPrefix(name, iggyWALPrefix) && hasInode(dir, name, st.Ino) {
			return true
		}
	}
	return false
}

// hasInode reports whether a subdirectory has a name for an inode.
func hasInode(parent int, subdir string, inode uint64) bool {
	dir, err := linux.Open(parent, subdir, unix.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return false
	}
	defer unix.Close(dir)

	names, _ := linux.Names(dir)
	for _, name := range names {
		var st unix.Stat_t
		if linux.Stat(dir, name, &st) == nil && st.Ino == inode {
			return true
		}
	}
	return false
}
